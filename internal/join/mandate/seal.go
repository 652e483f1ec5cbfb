package mandate

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/raftlock/raftlock/internal/base/asciijson"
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
	Secret string          `json:"secret,omitempty"`
}

// Seal returns the bytes that the arbiter stores. They are ASCII, so a database with any encoding takes them.
func (r *Record) Seal(sign Signer) ([]byte, error) {
	text, err := asciijson.Marshal(r)
	if err != nil {
		return nil, err
	}
	e := envelope{Format: firstFormat, Record: text, MACs: sign.macs(text), Secret: r.Secret}
	if r.Work.Packed != nil {
		e.Format = PackedFormat
	}
	return json.Marshal(e)
}

var errDamaged = errors.New("the record is unreadable: if no other program uses it, delete it, and the cluster writes it again")

// OpenRecord reads what Seal has written. It returns nil if there is no record, and a *Foreign if the MAC is wrong.
func OpenRecord(data []byte, sign Signer) (*Record, error) {
	r, e, err := decode(data)
	if r == nil {
		return nil, err
	}
	isListed := func(own []byte) bool {
		return slices.ContainsFunc(e.MACs, func(mac []byte) bool { return hmac.Equal(mac, own) })
	}
	switch {
	case slices.ContainsFunc(sign.macs(e.Record), isListed):
		return r, nil
	case !r.isPlausible():
		return nil, errDamaged
	}
	return nil, &Foreign{Record: r, Cause: "the record was written with another secret, or was edited (if you have replaced the secret, list the old one after the new one)"}
}

// Peek is OpenRecord without the check of the MAC. It returns nil for anything but a record.
func Peek(data []byte) *Record {
	r, _, _ := decode(data)
	return r
}

func decode(data []byte) (_ *Record, e envelope, _ error) {
	if len(data) == 0 {
		return nil, e, nil
	}
	if json.Unmarshal(data, &e) != nil || e.Format < firstFormat {
		return nil, e, errDamaged
	}
	if e.Format > PackedFormat {
		return nil, e, fmt.Errorf("the record has format %d, and this build reads up to %d: upgrade this instance", e.Format, PackedFormat)
	}
	r := &Record{Secret: e.Secret}
	if json.Unmarshal(e.Record, r) != nil || r.Cluster == 0 || r.Current.Grace <= 0 {
		return nil, e, errDamaged
	}
	return r, e, nil
}
