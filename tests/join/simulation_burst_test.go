package join

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/burst"
)

// burst sends callers with short deadlines through one instance, just before the next fault.
func (w *world) burst(untilFault time.Duration) {
	locks, roundTrip := w.some(1)[0].Client(), w.slowDown()
	b := burst.Draw(w.burstDice(), w.burstName(), roundTrip)
	after := untilFault - time.Duration(w.dice.Int64N(int64(4*roundTrip)))
	w.workers.Go(func() {
		time.Sleep(after)
		b.Run(w.ctx, locks, stayBriefly)
	})
}

// burstAlone makes a burst while all else is well, at an instance or from a remote program.
// No grant may be left behind then.
func (w *world) burstAlone() {
	for range 3 {
		trial := burst.Trial{Client: w.some(1)[0].Client(), Work: stayBriefly}
		for _, voter := range w.Settle() {
			trial.Members = append(trial.Members, voter.Node())
		}
		if w.dice.IntN(3) == 0 {
			trial.Client = w.Dial()
		}
		w.slowDown()
		trial.Name = w.burstName()
		judged, err := trial.Run(w.ctx, w.burstDice())
		mendAll(w.Deployment)
		check(w.t, err)
		if judged {
			return
		}
	}
	w.t.Error("in three bursts, the leader changed or no caller gave up")
}

// slowDown delays all disks, and returns about how long a call takes then. Otherwise, no
// virtual time would pass during a call, and no deadline could end it.
func (w *world) slowDown() time.Duration {
	write := time.Millisecond + w.span()/200
	for _, i := range w.Instances() {
		w.DelayDisk(i, write, write/4)
	}
	return 2 * write
}

func (w *world) burstName() string { return fmt.Sprint("burst ", w.dice.Uint64()) }

// burstDice keeps the later faults of a seed independent of a burst's size.
func (w *world) burstDice() *rand.Rand { return rand.New(rand.NewPCG(w.dice.Uint64(), 0)) }

// stayBriefly lets the history see a second holder, if there is one.
func stayBriefly(string, *client.Held) { time.Sleep(time.Millisecond) }
