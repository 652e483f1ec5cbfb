package logstate

import (
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
)

// Traces is what entries tell an operator who has to choose a log and a pause.
type Traces struct {
	// Wall is the latest wall clock of a leader in µs; 0 if no entry has one.
	Wall int64
	// LongestTTL leaves out the periods of client.Once.
	LongestTTL time.Duration
}

// TracesOf skips the entries that it cannot read.
func TracesOf(entries []*raftpb.Entry) (t Traces) {
	for _, e := range entries {
		var entry command.Entry
		if e.GetType() == raftpb.EntryNormal && command.DecodeEntryInto(e.GetData(), &entry) == nil {
			t.add(&entry)
		}
	}
	return t
}

func (t *Traces) add(entry *command.Entry) {
	if entry.Wall <= maxToken { // the table ignores an absurd clock, too
		t.Wall = max(t.Wall, entry.Wall)
	}
	for i := range entry.Commands {
		if c := &entry.Commands[i]; !strings.HasSuffix(c.Lock, input.DoneSuffix) { // no work runs under a job's record
			t.LongestTTL = max(t.LongestTTL, time.Duration(c.TTL))
		}
	}
}
