package raftlock

import (
	"github.com/google/btree"

	"github.com/raftlock/raftlock/internal/model/fsm"
)

// This file holds an index of the lock table (statemachine.go). The status page and the metrics list all jobs, groups
// and elections, whose locks have no common prefix. With the index, those listings do not visit the other locks.

// workIndex is derived. It has the name of each lock that fsm.IsWork accepts. A name stays until its lock is dropped,
// so the index may have further locks, and a listing must still apply its filter.
type workIndex struct{ names *btree.BTreeG[string] }

func newWorkIndex() workIndex { return workIndex{btree.NewOrderedG[string](32)} }

// note adds the lock of a grant, if it belongs in the index.
func (x workIndex) note(g *lockRecord) {
	if fsm.IsWork(g.id, g.options.pairs()) && !x.names.Has(g.id) {
		x.names.ReplaceOrInsert(g.id)
	}
}

func (x workIndex) drop(id string) {
	if x.names.Has(id) { // Delete copies shared nodes even if it finds nothing
		x.names.Delete(id)
	}
}

func (x workIndex) clone() workIndex { return workIndex{x.names.Clone()} }

// indexHelps reports whether the index has all locks that match a filter, and is faster than a scan. A lock costs about
// four times as much through the index, and a prefix already narrows the scan.
func (v *tableView) indexHelps(f *fsm.Filter) bool {
	isSelective := 4*v.work.names.Len() < v.locks.len()
	return isSelective && literalPrefix(f.ID) == "" && fsm.IsWork(f.ID, f.Metadata)
}

// indexedFrom is lockTree.from for the locks in the index.
func (v *tableView) indexedFrom(id string, fn func(l *lockRecord) bool) {
	var l lockRecord
	v.work.names.AscendGreaterOrEqual(id, func(name string) bool {
		l, _ = v.locks.get(name)
		return fn(&l)
	})
}
