package observe_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// BenchmarkCommitted counts a full entry of acquires and releases.
func BenchmarkCommitted(b *testing.B) {
	const pairs = 512
	recorder := observe.New(clock.Of(nil), slog.New(slog.DiscardHandler))
	entry := command.Entry{Commands: make([]command.Command, 2*pairs)}
	out := fsm.Outcome{Results: make([]command.Result, 2*pairs), Granted: pairs}
	for range pairs {
		out.Ends = append(out.Ends, fsm.End{How: fsm.Released, Held: 5000})
	}
	for b.Loop() {
		recorder.Committed(time.Millisecond, &entry, &out)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*pairs), "ns/pair")
}
