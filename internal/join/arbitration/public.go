package arbitration

import (
	"strings"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/join/workcopy"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// A store marks the versions of a record that anybody may read. Whatever adds users' text to the record asks isPublic first.

// notePublic follows each read. A missing record has no version, so the last answer stands.
func (a *Keeper) notePublic(version string) {
	if version != "" {
		a.isPublic, a.hasSeenVersion = strings.HasPrefix(version, arbiter.PublicPrefix), true
	}
}

// hideLockNames comes before each write of a record. Until a bucket has shown a version, it may be a public one.
func (a *Keeper) hideLockNames(r *mandate.Record) {
	if a.isPublic || !a.hasSeenVersion && !a.hasWorkRows() {
		r.DropLockNames()
	}
}

// copyWork is workcopy.Of, without what strangers must not read.
func (a *Keeper) copyWork(term, index uint64, records []fsm.Record) (c workcopy.Copy, room int, leftOut map[string]bool) {
	if !a.isPublic {
		return workcopy.Of(term, index, records)
	}
	var shown workcopy.Copy
	if r := a.host.Self().known; r != nil {
		shown = r.Work
	}
	return workcopy.PublicOf(term, index, records, &shown)
}
