// Package workcopy copies the records of jobs and of Once from the lock table into the arbiter's
// record, so that finished work outlives the last disk.
package workcopy

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// MaxBytes bounds a copy.
const MaxBytes = 64 << 10

// Copy is a copy of the records of jobs and of Once, as of one entry of the log.
type Copy struct {
	Term    uint64   `json:"term"`
	Index   uint64   `json:"index,string"`
	Records []Record `json:"records,omitempty"`
	LeftOut int      `json:"left_out,omitempty"`
}

// Record is an fsm.Record.
type Record struct {
	Lock     string            `json:"lock"`
	Owner    string            `json:"owner"`
	Token    int64             `json:"token,string"`
	Left     time.Duration     `json:"left_ns"`
	Metadata map[string]string `json:"metadata,omitempty"`
}

// Of keeps what fits into MaxBytes: first the pauses, then the jobs, then the newest records of Once.
func Of(term, index uint64, records []fsm.Record) Copy {
	kind := func(r *fsm.Record) int {
		return rank(!input.IsJobPause(r.Lock, r.Owner)) + rank(!input.IsJobOwner(r.Owner))
	}
	slices.SortFunc(records, func(a, b fsm.Record) int { return cmp.Or(kind(&a)-kind(&b), cmp.Compare(b.Token, a.Token)) })
	w, size := Copy{Term: term, Index: index}, 0
	for _, r := range records {
		one := Record{Lock: r.Lock, Owner: r.Owner, Token: r.Token, Left: time.Duration(r.Left), Metadata: r.Metadata.ToMap()}
		text, _ := json.Marshal(one) // strings and numbers: no error
		if size += len(text) + 1; size > MaxBytes {
			break
		}
		w.Records = append(w.Records, one)
	}
	w.LeftOut = len(records) - len(w.Records)
	return w
}

// Beyond returns the records if a log ends before the copy was made. A log that is not older has its own.
func (c *Copy) Beyond(term, index uint64) (records []fsm.Record) {
	if !c.IsAfter(term, index) {
		return nil
	}
	for _, r := range c.Records {
		records = append(records, fsm.Record{Lock: r.Lock, Owner: r.Owner, Token: r.Token, Left: command.Span(r.Left), Metadata: command.MetadataOf(r.Metadata)})
	}
	return records
}

// IsAfter reports whether the copy was made after that entry of the log.
func (c *Copy) IsAfter(term, index uint64) bool {
	return cmp.Or(cmp.Compare(c.Term, term), cmp.Compare(c.Index, index)) > 0
}

// rank sorts false before true.
func rank(b bool) int {
	if b {
		return 1
	}
	return 0
}
