package observe_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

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
