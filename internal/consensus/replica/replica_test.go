package replica

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// The leases of the process's own holders run out during a freeze.
func TestFrozenLeaderDoesNotCallItsLocksSafe(t *testing.T) {
	l := newHarness(t, 3)
	leader, log := l.leader(), new(strings.Builder)
	leader.r.cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	l.acquire(leader, "a", "me", time.Second)
	l.jump(time.Minute)
	l.pass(testTick)
	if text := log.String(); !strings.Contains(text, "may have expired") || strings.Contains(text, "safe") || strings.Contains(text, "nothing to do") {
		t.Errorf("the log says %q", text)
	}
}

// Each tick looks for calls that are overdue, and for those of silent members. With a million
// waits, a look at each of them takes longer than the tick. This test plants calls that a look would end.
func TestTickDoesNotVisitWaitingCalls(t *testing.T) {
	l := newHarness(t, 3)
	leader, follower := l.leader(), l.nodes[1]
	l.acquire(leader, "a", "me", testLimits.MaxTTL)
	wait := acquireOf("a", "you")
	wait.Wait, wait.Timeout = true, command.Span(testLimits.MaxWait)
	c := l.submit(follower, wait)
	l.settle()
	if c.stage != stageAway || len(leader.r.waiters.forwarded) != 1 {
		t.Fatal("the call does not wait at the leader")
	}

	c.stage, c.Spent = stageForwarded, follower.r.requestTimeout // overdue, if a tick looks
	silent := l.nodes[2]
	silent.stopped = true
	trap := &Call{from: silent.id, session: 1, stage: stageProposed}
	leader.r.waiters.forwarded[forwardedID{silent.id, 1}] = trap // not counted in ofMember
	l.pass(5 * testElection)

	if _, answered := repliedTo(c); answered {
		t.Error("the follower visits its waiting calls")
	}
	if trap.leaving != 0 {
		t.Error("the leader visits all waiting calls for a silent member that has none")
	}
}

func TestHeartbeatBeyondTheLogEndsTheMember(t *testing.T) {
	l := newHarness(t, 3)
	leader, follower := l.nodes[0], l.nodes[1]
	l.elect(leader)
	l.acquire(leader, "a", "holder", time.Minute)
	last, _ := follower.log.LastIndex()
	for i, want := range []error{nil, membership.ErrDiskLost} {
		beat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &leader.id, To: &follower.id, Term: new(leader.r.term), Commit: new(last + uint64(i))}
		if err := follower.r.Step(beat); !errors.Is(err, want) {
			t.Errorf("a commit index %d beyond the log: %v, want %v", i, err, want)
		}
	}
}
