package raftlock

import (
	"bytes"
	"testing"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/pb"
)

// quotaStep is a command, and the limit that refuses it, or 0.
type quotaStep struct {
	stamp        command.Time
	kind         command.Kind
	lock, client string
	limit        int64
}

// A grant lasts 100, a wait for ever. After each step, the table is loaded from a snapshot,
// or not: the counts are derived, and must come out the same.
func TestQuota(t *testing.T) {
	const acquire, enqueue, cancel = command.Acquire, command.Enqueue, command.Cancel
	for name, c := range map[string]struct {
		format command.Format
		quota  command.Quota
		steps  []quotaStep
	}{
		"locks": {command.Quotas, command.Quota{Locks: 2}, []quotaStep{
			{1, acquire, "a", "ada::1", 0}, {1, acquire, "a", "ada::2", 0}, // one holds, one waits
			{1, acquire, "b", "ada::3", 2}, {1, enqueue, "b", "ada::3", 2}, {1, acquire, "a", "ada::3", 2},
			{1, acquire, "a", "ada::1", 0}, {1, acquire, "a", "ada::2", 0}, // repeats
			{1, acquire, "b", "adam::1", 0}, {1, acquire, "c", "ada", 0}, // others
			{1, cancel, "a", "ada::2", 0}, {1, acquire, "d", "ada::3", 0}, {1, acquire, "e", "ada::3", 2},
		}},
		"a grant that expires as the command arrives": {command.Quotas, command.Quota{Locks: 1}, []quotaStep{
			{1, acquire, "a", "ada::1", 0}, {200, acquire, "a", "ada::2", 0}, {200, acquire, "b", "ada::2", 1},
		}},
		"a wait that is granted as the command arrives": {command.Quotas, command.Quota{Locks: 1}, []quotaStep{
			{1, acquire, "a", "bob::1", 0}, {1, acquire, "a", "ada::1", 0}, {200, acquire, "a", "ada::2", 1},
		}},
		"waiters": {command.Quotas, command.Quota{Waiters: 1}, []quotaStep{
			{1, acquire, "a", "ada::1", 0}, {1, enqueue, "a", "ada::2", 0}, {1, acquire, "a", "ada::3", 1}, {1, acquire, "b", "ada::3", 0},
			{200, acquire, "a", "ada::3", 0},
		}},
		"bytes": {command.Quotas, command.Quota{Bytes: 208}, []quotaStep{ // each grant counts 207
			{1, acquire, "a", "ada::1", 0}, {1, acquire, "b", "ada::1", 0}, {1, acquire, "c", "ada::1", 208},
		}},
		"an older format": {command.Quotas - 1, command.Quota{Locks: 1}, []quotaStep{
			{1, acquire, "a", "ada::1", 0}, {1, acquire, "b", "ada::1", 0},
		}},
	} {
		for _, reload := range []bool{false, true} {
			table := newTable()
			for i, step := range c.steps {
				entry := &command.Entry{
					Format: c.format, Stamp: step.stamp, Bounds: command.Bounds{LockWaiters: 99, Locks: 99, Waiters: 99, Bytes: 1 << 20},
					Commands: []command.Command{{
						Kind: step.kind, Lock: step.lock, Client: step.client, Arrival: step.stamp,
						Wait: step.kind == acquire, TTL: 100, Timeout: 1 << 40, Quota: c.quota,
					}},
				}
				if reload && c.format.Has(command.Quotas) { // as a follower gets it
					decoded, err := command.DecodeEntry(command.AppendEntry(nil, entry))
					if err != nil {
						t.Fatal(err)
					}
					entry, table = &decoded, reloaded(t, table)
				}
				got := table.ApplyEach(entry, nil).Results[0]
				if got.Limit != step.limit || (got.Code == pb.ErrorCode_OK) != (step.limit == 0) {
					t.Errorf("%s, step %d, reloaded %t: %v with limit %d", name, i, reload, got.Code, got.Limit)
				}
			}
		}
	}
}

func reloaded(t *testing.T, from *table) *table {
	t.Helper()
	_, loaded, err := loadSnapshot(bytes.NewReader(snapshotBytes(t, snapshotOf(from))))
	if err != nil {
		t.Fatal(err)
	}
	return loaded
}
