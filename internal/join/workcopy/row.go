package workcopy

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/raftlock/raftlock/internal/base/asciijson"
	"github.com/raftlock/raftlock/internal/model/command"
)

// rowFormat is the version of a sealed Row.
const rowFormat = 1

// A Row is a copy of some records, which a store keeps beside the arbiter's record, so that renewals need not repeat it.
// Its JSON is a stored format: see internal/model/formats.
type Row struct {
	// Record is the ID of the record that it belongs to.
	Record uint64 `json:"record,string"`
	// At is the cluster's time from which the copy's TTLs count.
	At   command.Time `json:"at_ns,string"`
	Work Copy         `json:"work"`
	// Complete is an entry as of which the rows had all records. So one that only an older log has was removed.
	Complete Entry `json:"complete,omitzero"`
	// Grants is only in a row without records. The next leader removes it.
	Grants *GrantsPart `json:"grants,omitempty"`

	lacksMAC bool // of one of the reader's secrets
}

// Entry is a place in the log.
type Entry struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index,string"`
}

func (e Entry) isAfter(o Entry) bool {
	return cmp.Or(cmp.Compare(e.Term, o.Term), cmp.Compare(e.Index, o.Index)) > 0
}

func later(a, b Entry) Entry {
	if a.isAfter(b) {
		return a
	}
	return b
}

// Apart says in the record that the work is in rows, and what time it was for the leader of a term.
type Apart struct {
	Term uint64       `json:"term"`
	Now  command.Time `json:"now_ns,string"`
}

// IsElsewhere reports whether the record has no copy of its own.
func (c *Copy) IsElsewhere() bool { return c.Index == 0 }

// Reference is what the record has in place of a copy.
func Reference(term uint64, now command.Time) Copy { return Copy{Apart: &Apart{Term: term, Now: now}} }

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

// Seal returns the bytes that the store keeps. They are ASCII, so a database with any encoding takes them.
func (r *Row) Seal(sign func([]byte) [][]byte) []byte {
	text, _ := asciijson.Marshal(r) // strings and numbers: no error
	data, _ := json.Marshal(sealedRow{Format: rowFormat, Row: text, MACs: macsOf(text, sign)})
	return data
}

var errOtherMAC = errors.New("the row of finished work was written with another secret, or was edited")

// OpenRow reads what Seal has written. With errOtherMAC, it still returns the row.
func OpenRow(data []byte, sign func([]byte) [][]byte) (*Row, error) {
	var sealed sealedRow
	if err := json.Unmarshal(data, &sealed); err != nil || sealed.Format != rowFormat {
		return nil, fmt.Errorf("the row of finished work is missing, or not of format %d", rowFormat)
	}
	isListed := func(own []byte) bool {
		return slices.ContainsFunc(sealed.MACs, func(mac []byte) bool { return hmac.Equal(mac, own) })
	}
	own := macsOf(sealed.Row, sign)
	r := &Row{lacksMAC: slices.ContainsFunc(own, func(mac []byte) bool { return !isListed(mac) })}
	if err := json.Unmarshal(sealed.Row, r); err != nil {
		return nil, fmt.Errorf("the row of finished work is damaged: %w", err)
	}
	if !slices.ContainsFunc(own, isListed) {
		return r, errOtherMAC
	}
	return r, nil
}
