package replica

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
)

func TestPartialBatchIsPipelinedOnlyAtADistance(t *testing.T) {
	const far, gap = 70 * time.Millisecond, 10 * time.Millisecond
	for name, c := range map[string]struct {
		commit, wait time.Duration
		diskHung     bool
		flight       int
		sleep        time.Duration // 0: the leader sets no timer for the batch
	}{
		"distant":        {commit: far, wait: gap, flight: 2},
		"calls gather":   {commit: far, wait: gap - time.Millisecond, flight: 1, sleep: time.Millisecond},
		"near":           {commit: time.Millisecond, wait: gap, flight: 1},
		"commit overdue": {commit: far, wait: 2 * far, flight: 1},
		"slow disk":      {commit: far, wait: gap, diskHung: true, flight: 1},
	} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 3)
			n := l.leader()
			acquire := func(lock string) *Call {
				defer l.turn(n, 0)
				return l.submit(n, command.Command{Kind: command.Acquire, Lock: lock, Client: "me", Attempt: 1})
			}
			acquire("a")
			l.jump(c.commit)
			l.settle()
			n.diskHung = c.diskHung
			acquire("b")
			l.jump(c.wait)
			last := acquire("c")
			if got := len(n.r.proposals.flight); got != c.flight {
				t.Errorf("%d batches are in flight, want %d", got, c.flight)
			}
			if got := n.r.nextDuty(time.Second); c.sleep != 0 && got != c.sleep || c.sleep == 0 && got != time.Second {
				t.Errorf("the leader sleeps for %v", got)
			}
			n.diskHung = false
			l.settle()
			if len(last.Done) == 0 || n.owner("c") != "me" {
				t.Error("the last call has no grant")
			}
		})
	}
}
