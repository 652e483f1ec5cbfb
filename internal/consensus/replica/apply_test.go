package replica

import (
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/command"
)

// Each fault lasts for two thirds of the TTL. Then the leader is lost, and the member that had
// the fault leads if it can.
func TestRule11FaultExtendsALockOnlyALittle(t *testing.T) {
	faults := map[string]func(n *testNode, on bool){
		"partition": func(n *testNode, on bool) { n.cut = on },
		"hung disk": func(n *testNode, on bool) { n.diskHung = on },
	}
	lastOf := func(n *testNode) uint64 {
		last, _ := n.log.LastIndex() // a log in memory has no errors
		return last
	}
	for name, fault := range faults {
		for ttl, most := range map[time.Duration]time.Duration{30 * time.Second: 5 * time.Second, 5 * time.Minute: 30 * time.Second} {
			t.Run(fmt.Sprint(name, " ", ttl), func(t *testing.T) {
				l := newHarness(t, 3)
				old, back := l.nodes[0], l.nodes[1]
				l.elect(old)
				back.diskHung = name == "hung disk" // it must write the grant late
				l.acquire(old, "a", "me", ttl)
				begun := l.now
				l.pass(testElection)
				fault(back, true)
				l.pass(ttl * 2 / 3)
				fault(back, false)
				l.flush(back)
				old.cut = true
				if lastOf(back) == lastOf(old) {
					back.refuses = raftpb.MsgPreVote // so that the third member cannot win
				}
				l.leader()
				lived := l.now.Sub(begun)
				lived += l.freedAfter("a", ttl+time.Minute)
				requireBetween(t, "lived", lived, ttl-slack, ttl+most+slack+5*testElection)
			})
		}
	}
}

func TestRule11QuietClusterWritesLittle(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	entriesIn := func(d time.Duration) uint64 {
		before := n.r.commit
		l.pass(d)
		return n.r.commit - before
	}
	l.acquire(n, "a", "me", 22*time.Second)
	if got := entriesIn(time.Minute); got != 5 {
		t.Errorf("%d entries for a lock of 22 s, want 4 and the one that ends it", got)
	}
	if got := entriesIn(time.Minute); got != 0 {
		t.Errorf("%d entries without a lock", got)
	}
	l.acquire(n, "b", "me", 20*time.Minute)
	if got := entriesIn(3 * time.Minute); got != 1 {
		t.Errorf("%d entries in 3 minutes of a lock of 20, want 1", got)
	}
}

// The table keeps the end of a released grant among its deadlines, until that time has come.
func TestRule11ReleasedLockCausesNoWrites(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	grant := l.acquire(n, "a", "me", time.Minute).Result.Lock
	l.do(n, command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: grant.Version})
	before := n.r.commit
	l.pass(2 * time.Minute)
	if got := n.r.commit - before; got != 0 {
		t.Errorf("%d entries after the only lock was released", got)
	}
}

// A resting test cluster has no heartbeats that would wake its leader.
func TestRule11LeaderWakesForARegularStamp(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.nodes[0]
	l.elect(leader)
	l.acquire(leader, "a", "me", time.Hour)
	l.pass(time.Second) // for its notices to the followers
	requireBetween(t, "the sleep", leader.r.nextDuty(time.Hour), 5*time.Minute, 6*time.Minute)
}

// The table looks at each deadline when its time comes, also if the grant is gone. A follower
// must not save that work up for the next entry: with millions of deadlines it takes seconds.
func TestQuietFollowersDropStaleDeadlines(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.nodes[0]
	l.elect(leader)
	grant := l.acquire(leader, "a", "me", time.Second).Result.Lock
	l.do(leader, command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: grant.Version})
	l.pass(2 * time.Second)
	for _, n := range l.nodes {
		if _, kept := n.r.table.NoEndBefore(); kept {
			t.Errorf("member %d keeps the deadline of a released grant after its time", n.id)
		}
	}
}

// The table forgets only in an entry. If one entry had to forget 200 000 items, the leader
// would be silent for too long.
func TestQuietLeaderLetsTheTableForgetABurst(t *testing.T) {
	const bursts, each, few = 30, 1000, 10_000
	for name, c := range map[string]command.Command{
		"freed locks": {Kind: command.Acquire, Client: "me", TTL: command.Span(100 * time.Millisecond)},
		"requests":    {Kind: command.Withdraw, Client: "me", Request: "r"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 1)
			n := l.nodes[0]
			l.elect(n)
			for burst := range bursts {
				for i := range each {
					c.Lock = fmt.Sprint(burst, "/", i)
					l.submit(n, c)
				}
				l.pass(200 * time.Millisecond)
			}
			before := n.r.commit
			if l.pass(50 * time.Second); n.r.commit != before || n.r.table.NextForgetting() == command.Never {
				t.Fatalf("%d entries before anything is due at %d", n.r.commit-before, n.r.table.NextForgetting())
			}
			if rest, due := new(Ticker).Rest(n.r), n.r.clock.until(n.r.table.NextForgetting()); rest != due {
				t.Errorf("the leader would rest for %v, and must forget in %v", rest, due)
			}
			l.pass(time.Minute)
			if entries := n.r.commit - before; entries < bursts-few/each || entries > 3*bursts || n.r.table.NextForgetting() != command.Never {
				t.Errorf("after %d entries, the table forgets next at %d", entries, n.r.table.NextForgetting())
			}
		})
	}
}

// The table drops freed locks after the commands of an entry. So they must go in an earlier entry.
func TestQuietLeaderMakesRoomInAFullTable(t *testing.T) {
	for name, limit := range map[string]func(*Limits){
		"locks":          func(l *Limits) { l.Locks = 3 },
		"nearly full":    func(l *Limits) { l.Locks = 4 },
		"bytes":          func(l *Limits) { l.Bytes = 600 },
		"plenty of room": nil,
	} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 1)
			n := l.nodes[0]
			if l.elect(n); limit != nil {
				limit(&n.limits)
			}
			for i := range 3 {
				l.acquire(n, fmt.Sprint("old", i), "me", time.Second)
			}
			l.pass(2 * time.Second)
			before := n.r.commit
			if l.pass(time.Minute); n.r.commit-before > 1 || limit == nil && n.r.commit != before {
				t.Errorf("the quiet leader has written %d entries", n.r.commit-before)
			}
			calls := []*Call{l.submit(n, acquireOf("a", "me")), l.submit(n, acquireOf("b", "me"))}
			l.settle()
			for _, c := range calls {
				if rep := waitFor(c); rep.Result.Lock.Owner != "me" {
					t.Errorf("%s is refused: %v", c.Cmd.Lock, rep.Result.Code)
				}
			}
		})
	}
}

// A renewal leaves its lock's old deadline in the table. To move those of a million locks in
// one turn would take seconds, so the leader moves each when its time has come.
func TestLeaderMovesOnlyDeadlinesThatAreDue(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.node(1)
	l.elect(leader)
	for i, lock := range []string{"a", "b"} {
		token := l.acquire(leader, lock, "holder", time.Duration(1+4*i)*time.Second).Result.Lock.Version
		l.do(leader, command.Command{Kind: command.Renew, Lock: lock, Client: "holder", Version: token, TTL: command.Span(time.Minute)})
	}
	l.pass(1100 * time.Millisecond)
	if left, ok := leader.r.nextEnd(); !ok || left <= 0 || left > 4*time.Second {
		t.Errorf("the next deadline is in %v (%v), want the first one of b", left, ok)
	}
}
