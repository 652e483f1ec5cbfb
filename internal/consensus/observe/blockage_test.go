package observe_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

func TestFloodOfTimeoutsNeitherHidesNorOutlastsABlockage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder()
		timeOut := func(lock string) {
			r.Applied(&command.Entry{Wall: time.Now().UnixMicro()}, &fsm.Outcome{
				Events: []fsm.Event{{Kind: fsm.TimedOut, Lock: command.Lock{ID: lock, Owner: "web", Version: 7}}}, Waits: []fsm.Wait{{Waited: 1e6}},
			})
		}
		timeOut("old")
		for i := range 5000 {
			timeOut(fmt.Sprint(i))
		}
		for range 4 {
			time.Sleep(40 * time.Second)
			timeOut("old")
			timeOut("new") // it finds room once the flood is over
		}
		if list := r.Blockages(); len(list) != 2 || list[0].LockId != "old" || list[1].GaveUp != 3 || r.LongestBlockage() != 161*time.Second {
			t.Errorf("the blockages are %v", list)
		}
		time.Sleep(2 * time.Minute)
		if timeOut("old"); r.LongestBlockage() != time.Second {
			t.Errorf("after a long gap, the blockages are %v", r.Blockages())
		}
	})
}

func TestInheritedBlockageCountsEachWaitOnceAndOutlastsAShare(t *testing.T) {
	for _, heirHasSeen := range []int{0, 1, 2} { // of the last two waits; the other member has seen one
		synctest.Test(t, func(t *testing.T) {
			old, heir, start := newRecorder(), newRecorder(), time.Now().Add(-time.Minute)
			timeOut := func(r *observe.Recorder, n int) {
				r.Applied(&command.Entry{Wall: start.Add(time.Duration(n) * 15 * time.Second).UnixMicro()}, &fsm.Outcome{
					Events: []fsm.Event{{Kind: fsm.TimedOut, Lock: command.Lock{ID: "a", Owner: "web", Version: 7}}}, Waits: []fsm.Wait{{Waited: 1e6, Exclusive: true}},
				})
			}
			for n := range 3 {
				timeOut(old, n)
			}
			for n := range heirHasSeen {
				timeOut(heir, 2+n)
			}
			heir.Inherit(old.Legacy())
			heir.Applied(&command.Entry{Wall: start.UnixMicro()}, &fsm.Outcome{Ends: []fsm.End{{Lock: "a", OthersHold: true}}})
			for n := heirHasSeen; n < 2; n++ {
				timeOut(heir, 2+n)
			}
			if list := heir.Blockages(); len(list) != 1 || list[0].GaveUp != 4 || heir.LongestBlockage() != 46*time.Second {
				t.Errorf("after it has seen %d waits, the blockages are %v", heirHasSeen, list)
			}
		})
	}
}
