package mandate

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// Signer returns a MAC of a record for each secret of the cluster. It is nil if there is no secret.
type Signer func(record []byte) [][]byte

func (s Signer) macs(record []byte) [][]byte {
	if s == nil {
		sum := sha256.Sum256(record)
		return [][]byte{sum[:]}
	}
	return s(record)
}

type envelope struct {
	Format int             `json:"raftlock_arbiter"`
	Record json.RawMessage `json:"record"`
	MACs   [][]byte        `json:"macs"`
}

// Seal returns the bytes that the arbiter stores.
func (r *Record) Seal(sign Signer) ([]byte, error) {
	text, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	return json.Marshal(envelope{RecordFormat, text, sign.macs(text)})
}

// OpenRecord reads what Seal has written. It returns nil if there is no record.
func OpenRecord(data []byte, sign Signer) (*Record, error) {
	if len(data) == 0 {
		return nil, nil
	}
	const damaged = "the record is unreadable: if no other program uses it, delete it, and the cluster writes it again"
	var e envelope
	if json.Unmarshal(data, &e) != nil || e.Format < 1 {
		return nil, errors.New(damaged)
	}
	if e.Format > RecordFormat {
		return nil, fmt.Errorf("the record has format %d, and this build reads up to %d: upgrade this instance", e.Format, RecordFormat)
	}
	isListed := func(own []byte) bool {
		return slices.ContainsFunc(e.MACs, func(mac []byte) bool { return hmac.Equal(mac, own) })
	}
	if !slices.ContainsFunc(sign.macs(e.Record), isListed) {
		return nil, errors.New("the record was written with another secret, or was edited: give each service its own record; " +
			"if you have replaced the secret, list the old one after the new one; if that cluster is gone for good, delete the record")
	}
	r := new(Record)
	if json.Unmarshal(e.Record, r) != nil || r.Cluster == 0 || r.Current.Grace <= 0 {
		return nil, errors.New(damaged)
	}
	return r, nil
}

// Foreign returns an error if the record is not of this cluster. The ID is 0 if it is not known.
func (r *Record) Foreign(cluster uint64, name string) error {
	if r.ClusterName == name && r.Cluster == cmp.Or(cluster, r.Cluster) {
		return nil
	}
	return fmt.Errorf("the record belongs to another cluster (%.64q, ID %016x, last written from %.100q): give each service its own record; "+
		"if that cluster is gone for good, delete the record", r.ClusterName, r.Cluster, r.Writer)
}
