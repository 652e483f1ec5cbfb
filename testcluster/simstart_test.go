package testcluster_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
)

// firstStart makes the cluster anew from empty disks, before any client has used it.
// Members start in any order, crash, lose power and are cut off. One may lose its disk.
func (n *nemesis) firstStart() {
	for _, i := range n.members {
		n.c.LoseDisk(i)
		n.down[i], n.joined[i] = true, false
	}
	unlucky := n.member()
	for range 6 * len(n.members) {
		time.Sleep(n.short())
		switch i := n.member(); n.dice.IntN(12) {
		case 0:
			n.stop(i, n.c.Crash)
		case 1:
			n.stop(i, n.c.LoseUnsynced)
		case 2:
			n.c.Isolate(i)
		case 3:
			n.c.DelayDisk(i, n.short(), n.short())
		case 4:
			n.c.LoseDisk(unlucky)
			n.down[unlucky] = true
		case 5, 6:
			n.c.Heal()
		default:
			n.restartOne()
			n.restart(i)
		}
	}
	n.finishFirstStart(unlucky)
	n.struck.add("first start", 1)
}

// finishFirstStart ends the faults and waits until all members vote. If the cluster
// was made with a disk that is lost, an operator replaces that member.
func (n *nemesis) finishFirstStart(unlucky int) {
	n.peace()
	for limit := time.Now().Add(simRecovers); !n.votes(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(limit) {
			n.lab.t.Fatalf("without faults the first start does not end within %v", simRecovers)
		}
		for _, i := range n.members {
			switch r := n.c.Running(i); {
			case r == nil || r.Err() == nil:
			case i != unlucky || !errors.Is(r.Err(), raftlock.ErrDiskLost):
				n.lab.t.Fatalf("member %s has ended in the first start: %v", memberName(i), r.Err())
			default:
				n.replaceFrom(n.members[(i+1)%len(n.members)], i)
			}
			n.restart(i)
		}
	}
	n.relent()
}

// replaceFrom asks one member once to replace another. If that fails, the other ends again.
func (n *nemesis) replaceFrom(asked, lost int) {
	ctx, cancel := context.WithTimeout(n.lab.ctx, 2*time.Second)
	defer cancel()
	if r := n.c.Running(asked); r != nil && r.ReplaceMember(ctx, memberName(lost)) == nil {
		n.changed.add("replace", 1)
	}
}

// replace has a member replaced that may still run, in the middle of other faults. Its
// successor starts at once at the same address, where the old streams still arrive.
func (n *nemesis) replace() bool { return n.replaceMember(n.member()) }

func (n *nemesis) replaceMember(i int) bool {
	if i == 0 || n.lost != -1 || !n.idle() {
		return false
	}
	n.contested = !n.joined[i]
	return n.vacate(i)
}

// vacate calls ReplaceMember, and then starts member i on an empty disk.
func (n *nemesis) vacate(i int) bool {
	n.leaving = i
	behind, again := n.member(), n.dice.IntN(2) == 0
	misses := !again && !n.contested && behind != i && n.dice.IntN(2) == 0
	if misses {
		n.c.Isolate(behind)
	}
	return n.begin("replace", true, func(ctx context.Context, r *raftlock.Node) error { return r.ReplaceMember(ctx, memberName(i)) }, func(bool) {
		n.c.LoseDisk(i)
		n.leaving, n.joined[i], n.lost, n.vacated = -1, false, i, true
		if misses {
			n.meetOnly(i, behind)
		}
		n.restart(i)
		if again {
			n.loseAgain(i)
		}
	})
}

// meetOnly starts a newcomer while only one other member runs. That one may have missed the replacement.
func (n *nemesis) meetOnly(i, behind int) {
	for _, other := range n.members {
		if other != i && other != behind {
			n.stop(other, n.c.Crash)
			defer n.restart(other)
		}
	}
	n.c.Heal()
	n.restart(behind)
	n.restart(i)
	n.struck.add("replacement missed", 1)
	time.Sleep(1500 * time.Millisecond) // so long it tries to catch up before it answers
}

// loseAgain takes the disk of a newcomer while it is being admitted. So a second one asks for
// the same place, perhaps at a member that is behind and believes that the place is empty.
func (n *nemesis) loseAgain(i int) {
	behind := n.member()
	lag := func(d time.Duration) {
		for _, from := range n.members {
			if from != behind && from != i {
				n.c.Delay(from, behind, d, 0)
			}
		}
	}
	lag(30 * time.Millisecond)
	defer lag(0)
	time.Sleep(time.Duration(n.dice.Int64N(int64(30 * time.Millisecond))))
	n.c.LoseDisk(i)
	n.contested = true
	n.restart(i)
	n.struck.add("disk lost again", 1)
	time.Sleep(100 * time.Millisecond)
}

// silence stops one member while all else is well. Its connections stay open. The other
// members must serve, and remote clients must find them.
func (n *nemesis) silence() {
	n.relent()
	silent := n.member()
	n.c.Pause(silent)
	defer n.resume(silent)
	ctx, cancel := context.WithTimeout(n.lab.ctx, simRecovers)
	defer cancel()
	for _, i := range n.members {
		if i == silent {
			continue
		}
		if err := n.lab.serves(ctx, i); err != nil {
			n.lab.t.Errorf("member %s does not serve while %s is silent: %v", memberName(i), memberName(silent), err)
		}
	}
	long := time.After(time.Duration(n.dice.Int64N(int64(2 * time.Second))))
	for _, d := range n.lab.desks {
		if !d.remote || len(n.gone) > 1 { // the silent member may be the only one left of its endpoints
			continue
		}
		if err := n.lab.grants(ctx, d, fmt.Sprint(d.name, " at ", time.Since(n.lab.begun))); err != nil {
			n.lab.t.Errorf("the client of %s is granted nothing while %s is silent: %v", d.name, memberName(silent), err)
		}
	}
	<-long // waits at the silent member lose their place
}

// A new member that is not admitted yet has an empty disk. So it takes the place that
// ReplaceMember has emptied, and its successor is refused. The simulation must get over that.
func TestSimulationReplacesAMemberThatIsNotAdmittedYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, 1)
		defer l.work.Wait()
		defer l.cancel()
		n := l.nemesis
		n.relent()
		n.add()
		l.work.Wait()
		newcomer := n.ever - 1
		l.c.Isolate(newcomer)
		n.follow() // starts it
		if !n.replaceMember(newcomer) {
			t.Fatal("the new member is not replaced")
		}
		l.work.Wait()
		l.c.Heal()
		<-l.c.Node(newcomer).Ready()
		n.relent() // takes its disk, and starts the successor
	})
}
