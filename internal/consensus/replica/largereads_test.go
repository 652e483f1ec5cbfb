package replica

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// walkCounter counts the holders that reads visit. A read visits them while an end is overdue.
type walkCounter struct {
	fsm.Machine
	walked int
}

func (w *walkCounter) overdue() bool {
	end, ok := w.NoEndBefore()
	return ok && end <= w.Now()
}

func (w *walkCounter) count(l command.Lock, known bool) (command.Lock, bool) {
	if w.overdue() && l.Holders > 1 {
		w.walked += int(l.Holders) - 1
	}
	return l, known
}

func (w *walkCounter) Info(id string) (command.Lock, bool) { return w.count(w.Machine.Info(id)) }

func (w *walkCounter) Grant(id string, token int64) (command.Lock, bool) {
	return w.count(w.Machine.Grant(id, token))
}

const manyHolders = 2000

// largeLock gives lock "a" many holders, and lets more other locks run out than one entry
// ends. It hangs the disks, so the rest stays overdue. It returns the leader or a follower.
func largeLock(t *testing.T, leads bool) (*harness, *testNode, *walkCounter) {
	l := newHarness(t, 3)
	n := l.leader()
	for i := range manyHolders {
		l.submit(n, command.Command{
			Kind: command.Acquire, Lock: "a", Client: "reader", Request: fmt.Sprint(i), Attempt: 1,
			TTL: command.Span(time.Hour), Share: command.Share{Weight: 1, Limit: math.MaxInt32},
		})
	}
	for i := range 3500 {
		l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "gone", Attempt: 1, TTL: command.Span(testElection)})
	}
	l.settle()
	l.pass(testElection - testTick)
	l.jump(2 * testTick)
	if !leads {
		n = l.node(n.id%3 + 1)
	}
	table := &walkCounter{Machine: n.r.table}
	n.r.table = table
	for i := 0; i < 100 && !table.overdue(); i++ {
		l.turn(l.nodes[i%3], 0)
	}
	for _, each := range l.nodes {
		each.diskHung = true
	}
	l.settle()
	if !table.overdue() {
		t.Fatal("no end is overdue")
	}
	return l, n, table
}

// However many read a lock with many holders, a turn stays short. Other reads do not wait for them.
func TestReadsOfALargeLockAreSpreadOverTurns(t *testing.T) {
	for name, leads := range map[string]bool{"leader": true, "follower": false} {
		t.Run(name, func(t *testing.T) {
			l, n, table := largeLock(t, leads)
			var reads []*Call
			for range 300 {
				reads = append(reads, submitRead(l, n))
			}
			small, last := submitRead(l, n), reads[len(reads)-1]
			small.Cmd.Lock = "b"
			passed := false
			for i := 0; i < 300 && l.busy(); i++ {
				table.walked = 0
				l.turn(l.nodes[i%3], 0)
				if table.walked > maxVisits {
					t.Fatalf("one turn has visited %d holders", table.walked)
				}
				passed = passed || len(small.Done) > len(last.Done)
			}
			if !passed || l.busy() {
				t.Errorf("the small read has passed the others: %t; still busy: %t", passed, l.busy())
			}
			for i, c := range reads {
				if rep, ok := repliedTo(c); !ok || rep.Result.Lock.Holders != manyHolders {
					t.Fatalf("read %d: %t, %+v", i, ok, rep)
				}
			}
		})
	}
}

// A read that waits for a later turn is not forgotten when the member ends.
func TestPostponedReadsEndWithTheMember(t *testing.T) {
	l, n, _ := largeLock(t, true)
	var reads []*Call
	for range 100 {
		reads = append(reads, submitRead(l, n))
	}
	for i := 0; i < 100 && len(reads[0].Done) == 0; i++ {
		l.turn(l.nodes[i%3], 0)
	}
	n.r.Close()
	if rep, ok := repliedTo(reads[len(reads)-1]); !ok || rep.Failure == nil {
		t.Errorf("%t, %+v", ok, rep)
	}
}

// A refusal is answered at once, so it must not visit the holders.
func TestRefusalOfAnExtraCallVisitsNoHolders(t *testing.T) {
	l, n, table := largeLock(t, true)
	n.r.refuseExtra(l.submit(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "late", Attempt: 1, Wait: true}))
	if table.walked > 0 {
		t.Errorf("it has visited %d holders", table.walked)
	}
}
