package integration_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/burst"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/testcluster"
)

// burst sends callers with short deadlines through one client, a little later. So the
// next fault may strike before it, or in its middle.
func (n *nemesis) burst() {
	d, roundTrip := n.desk(), n.slowDown()
	b, after := burst.Draw(n.burstDice(), n.burstName(), roundTrip), 10*n.short()
	n.lab.work.Go(func() {
		pause(n.lab.ctx, after)
		b.Run(n.lab.ctx, d, n.lab.workInBurst(d))
	})
}

// burstAlone makes a burst while all else is well. No grant may be left behind then.
func (n *nemesis) burstAlone() bool {
	n.relent()
	n.slowDown()
	defer n.c.Heal()
	d := n.desk()
	trial := burst.Trial{Name: n.burstName(), Client: d, Work: n.lab.workInBurst(d)}
	for _, i := range n.members {
		trial.Members = append(trial.Members, clusterhooks.Of(n.c).Running(i))
	}
	judged, err := trial.Run(n.lab.ctx, n.burstDice())
	if err != nil {
		n.lab.t.Errorf("a burst at %s: %v", d.name, err)
	}
	return judged
}

// slowDown gives the members a round trip, and returns it. Without one, no virtual time
// would pass during a call, and no deadline could end it.
func (n *nemesis) slowDown() time.Duration {
	oneWay := time.Millisecond + n.short()/5
	n.c.Delay(testcluster.Everyone, testcluster.Everyone, oneWay, oneWay/4)
	return 2 * oneWay
}

func (n *nemesis) burstName() string { return fmt.Sprint("burst at ", time.Since(n.lab.begun)) }

// burstDice keeps the later faults of a seed independent of a burst's size.
func (n *nemesis) burstDice() *rand.Rand { return rand.New(rand.NewPCG(n.lab.seed, n.dice.Uint64())) }

// workInBurst stays for a moment, so that a second holder of the lock would be seen.
func (l *lab) workInBurst(d *desk) burst.Work {
	return func(lock string, held *client.Held) {
		defer l.holders.enter(held.Context(), d, lock, held.Token())()
		pause(held.Context(), time.Millisecond)
	}
}

// A seed of the simulation has only one or two of these bursts, so it may miss a broken withdrawal.
func TestBurstsLeaveNoGrantBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, 1)
		defer l.cancel()
		judged := 0
		for range 6 {
			if l.nemesis.burstAlone() {
				judged++
			}
		}
		l.judge()
		if judged == 0 {
			t.Error("in each burst, the leader changed or no caller gave up")
		}
	})
}
