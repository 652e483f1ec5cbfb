// Package workcopy copies the records of jobs and of Once from the lock table into the arbiter's
// record, or into rows beside it, so that finished work outlives the last disk. At the last graceful stop, it does the
// same for the grants that are still held: see Grants.
package workcopy

import (
	"bytes"
	"cmp"
	"compress/flate"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

const (
	// MaxBytes bounds a copy.
	MaxBytes = 64 << 10
	// maxPacked is that without base64. New work gets only a part of it, so that the records of running jobs can grow.
	maxPacked, roomForNewWork = MaxBytes / 4 * 3, maxPacked * 7 / 8
	// Each write of the arbiter's record may repeat the copy. So one above packAbove is compressed, and a
	// compressed one keeps the history of jobs only up to maxPackedHistory.
	packAbove, maxPackedHistory = 4 << 10, 16 << 10
	// maxUnpacked bounds the work of compressing, and the memory of unpacking.
	maxUnpacked = 1 << 20
)

// Copy has the records of jobs and of Once, as of one entry of the log.
type Copy struct {
	Term    uint64   `json:"term"`
	Index   uint64   `json:"index,string"`
	Records []Record `json:"records,omitempty"`
	// Packed replaces Records in format 2 of the arbiter's record. It is their JSON, compressed with DEFLATE.
	Packed  []byte `json:"packed,omitempty"`
	LeftOut int    `json:"left_out,omitempty"`
	// Apart takes the place of the term, the index and the records while those are in Rows.
	Apart *Apart `json:"apart,omitempty"`
	// OtherMACs: a takeover may have changed the secret, and the leader has not yet written all rows with the new one.
	OtherMACs bool `json:"other_macs,omitempty"`
}

// Record is an fsm.Record.
type Record struct {
	Lock     string            `json:"lock"`
	Owner    string            `json:"owner"`
	Token    int64             `json:"token,string"`
	Left     time.Duration     `json:"left_ns"`
	Metadata map[string]string `json:"metadata,omitempty"`
}

// Of copies what fits into MaxBytes. It leaves out the history of jobs first, then the newest records of Once,
// then jobs, and their pauses last. room is how many bytes are left for new work.
func Of(term, index uint64, records []fsm.Record) (c Copy, room int, leftOut map[string]bool) {
	kind := func(r *fsm.Record) int {
		return rank(!input.IsJobPause(r.Lock, r.Owner)) + rank(!input.IsJobOwner(r.Owner))
	}
	slices.SortFunc(records, func(a, b fsm.Record) int { return cmp.Or(kind(&a)-kind(&b), cmp.Compare(a.Token, b.Token)) })
	c = Copy{Term: term, Index: index}
	if kept := fit(records, true, packAbove); len(kept) == len(records) {
		c.Records = kept
		return c, roomForNewWork, nil
	}
	kept := fit(records, true, maxUnpacked)
	if c.Packed = pack(kept); len(kept) < len(records) || len(c.Packed) > maxPackedHistory {
		kept, c.Packed = packFirst(fit(records, false, maxUnpacked))
	}
	if c.LeftOut = len(records) - len(kept); c.LeftOut == 0 {
		return c, roomForNewWork - len(c.Packed), nil
	}
	leftOut = map[string]bool{}
	for _, r := range records[len(kept):] {
		leftOut[r.Lock] = true
	}
	return c, 0, leftOut
}

func recordOf(r *fsm.Record) Record {
	return Record{Lock: r.Lock, Owner: r.Owner, Token: r.Token, Left: time.Duration(r.Left), Metadata: r.Metadata.ToMap()}
}

var historyKey = regexp.MustCompile(`^h[0-9]$`) // see package jobrecord

// fit returns the first records whose JSON has at most limit bytes.
func fit(records []fsm.Record, withHistory bool, limit int) (kept []Record) {
	size := len("[")
	for _, r := range records {
		one := recordOf(&r)
		if !withHistory && input.IsJobOwner(r.Owner) {
			maps.DeleteFunc(one.Metadata, func(key, _ string) bool { return historyKey.MatchString(key) })
		}
		text, _ := json.Marshal(one) // strings and numbers: no error
		if size += len(text) + len(","); size > limit {
			break
		}
		kept = append(kept, one)
	}
	return kept
}

// packFirst packs about as many records as fit.
func packFirst(records []Record) (kept []Record, packed []byte) {
	for packed = pack(records); len(packed) > maxPacked; packed = pack(records) {
		records = records[:len(records)*(maxPacked*49/50)/len(packed)]
	}
	return records, packed
}

func pack(records []Record) []byte {
	text, _ := json.Marshal(records) // strings and numbers: no error
	return deflate(append(text, '\n'))
}

func deflate(data []byte) []byte {
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.DefaultCompression) // a valid level: no error
	_, _ = w.Write(data)                                       // in memory: no error
	_ = w.Close()
	return packed.Bytes()
}

// Beyond returns the records if a log ends before the copy was made. A log that is not older has its own.
func (c *Copy) Beyond(term, index uint64) (records []fsm.Record, _ error) {
	if !c.IsAfter(term, index) {
		return nil, nil
	}
	copied := c.Records
	if c.Packed != nil {
		text := io.LimitReader(flate.NewReader(bytes.NewReader(c.Packed)), 2*maxUnpacked)
		if err := json.NewDecoder(text).Decode(&copied); err != nil {
			return nil, fmt.Errorf("unpack the copy of finished work: %w", err)
		}
	}
	for _, r := range copied {
		records = append(records, fsm.Record{Lock: r.Lock, Owner: r.Owner, Token: r.Token, Left: command.Span(r.Left), Metadata: command.MetadataOf(r.Metadata)})
	}
	return records, nil
}

// IsAfter reports whether the copy was made after that entry of the log.
func (c *Copy) IsAfter(term, index uint64) bool {
	return Entry{c.Term, c.Index}.isAfter(Entry{term, index})
}

// rank sorts false before true.
func rank(b bool) int {
	if b {
		return 1
	}
	return 0
}
