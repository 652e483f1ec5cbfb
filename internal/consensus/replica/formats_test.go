package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
)

// The log may have entries of every format, but new ones have the newest. That includes a cluster's first.
func TestLeaderWritesOnlyTheNewestFormat(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	l.acquire(n, "a", "me", time.Hour)
	first, _ := n.log.FirstIndex()
	last, _ := n.log.LastIndex()
	entries, err := n.log.Entries(first, last+1, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	written := map[command.Format]bool{}
	for _, e := range entries {
		if data := e.GetData(); len(data) > 0 {
			written[command.Format(data[0])] = true
		}
	}
	if len(written) != 1 || !written[command.NewestFormat] {
		t.Errorf("the log has the formats %v", written)
	}
}

// An entry that a newer version wrote must stop the member before it is applied.
func TestEntryOfANewerVersionStopsTheMember(t *testing.T) {
	l := newHarness(t, 1)
	n := l.nodes[0]
	l.elect(n)
	hash := n.r.table.Hash()
	newer := command.AppendEntry(nil, &command.Entry{Format: command.NewestFormat + 1, Stamp: 1})
	if err := n.r.raw.Propose(newer); err != nil {
		t.Fatal(err)
	}
	var err error
	for range 10 {
		if err = n.r.Advance(func(out *Output) { l.carryOut(n, out) }); err != nil {
			break
		}
		for _, m := range n.inbox {
			if err := n.r.Step(m); err != nil {
				t.Fatal(err)
			}
		}
		n.inbox = nil
	}
	if !errors.Is(err, codec.ErrUnknownFormat) {
		t.Errorf("error: %v", err)
	}
	if n.r.table.Hash() != hash {
		t.Error("some of it was applied")
	}
}
