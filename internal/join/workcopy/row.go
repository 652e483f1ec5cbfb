package workcopy

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// rowFormat is the version of a sealed Row.
const rowFormat = 1

// A Row is a copy that a store keeps beside the arbiter's record, so that renewals need not repeat it.
// Its JSON is a stored format: see docs/internals/formats.md.
type Row struct {
	// Record is the ID of the record that it belongs to.
	Record uint64 `json:"record,string"`
	// At is the cluster's time from which the copy's TTLs count.
	At   command.Time `json:"at_ns,string"`
	Work Copy         `json:"work"`
}

// Apart says in the record that the copy is in the row, and what time it was for the leader of a term.
type Apart struct {
	Term uint64       `json:"term"`
	Now  command.Time `json:"now_ns,string"`
}

// IsElsewhere reports whether the record has no copy of its own. It does not go by Apart, which older builds drop.
func (c *Copy) IsElsewhere() bool { return c.Index == 0 }

// AllowsPacking reports whether the leader has found that all instances read a packed copy.
func (c *Copy) AllowsPacking() bool { return c.Packed != nil || c.Apart != nil }

// Reference is what the record has in place of the row's copy.
func (r *Row) Reference(now command.Time) Copy {
	return Copy{LeftOut: r.Work.LeftOut, Apart: &Apart{Term: r.Work.Term, Now: now}}
}

// AsOf returns the row's copy, with the TTLs that were left when the leader wrote the reference.
func (r *Row) AsOf(reference Copy) (Copy, error) {
	at := reference.Apart
	if at == nil || at.Term != r.Work.Term || at.Now <= r.At {
		return r.Work, nil
	}
	records, err := r.Work.Beyond(0, 0)
	if err != nil {
		return Copy{}, err
	}
	for i := range records {
		records[i].Left -= command.Span(at.Now - r.At)
	}
	records = slices.DeleteFunc(records, func(r fsm.Record) bool { return r.Left <= 0 })
	c := Of(r.Work.Term, r.Work.Index, records, true)
	c.LeftOut += r.Work.LeftOut
	return c, nil
}

// Digest changes when work finishes or a record ends, but not as time passes. The order of the records matters.
func Digest(records []fsm.Record, now command.Time) [sha256.Size]byte {
	h := sha256.New()
	for _, r := range records {
		fmt.Fprintf(h, "%q %q %d %d %d", r.Lock, r.Owner, r.Token, time.Duration(now)+time.Duration(r.Left), len(r.Metadata))
		for _, p := range r.Metadata {
			fmt.Fprintf(h, " %q %q", p.Key, p.Value)
		}
	}
	return [sha256.Size]byte(h.Sum(nil))
}

type sealedRow struct {
	Format int             `json:"raftlock_work"`
	Row    json.RawMessage `json:"row"`
	MACs   [][]byte        `json:"macs"`
}

// macsOf has a prefix, so that neither a row nor a record can pass for the other. sign is nil without a secret.
func macsOf(row []byte, sign func([]byte) [][]byte) [][]byte {
	text := append([]byte("work\x00"), row...)
	if sign == nil {
		sum := sha256.Sum256(text)
		return [][]byte{sum[:]}
	}
	return sign(text)
}

// Seal returns the bytes that the store keeps.
func (r *Row) Seal(sign func([]byte) [][]byte) []byte {
	text, _ := json.Marshal(r) // strings and numbers: no error
	data, _ := json.Marshal(sealedRow{Format: rowFormat, Row: text, MACs: macsOf(text, sign)})
	return data
}

// OpenRow reads what Seal has written.
func OpenRow(data []byte, sign func([]byte) [][]byte) (*Row, error) {
	var sealed sealedRow
	if err := json.Unmarshal(data, &sealed); err != nil || sealed.Format != rowFormat {
		return nil, fmt.Errorf("the row of finished work is missing, or not of format %d", rowFormat)
	}
	isListed := func(own []byte) bool {
		return slices.ContainsFunc(sealed.MACs, func(mac []byte) bool { return hmac.Equal(mac, own) })
	}
	r := &Row{}
	if !slices.ContainsFunc(macsOf(sealed.Row, sign), isListed) || json.Unmarshal(sealed.Row, r) != nil {
		return nil, errors.New("the row of finished work was written with another secret, or was edited")
	}
	return r, nil
}
