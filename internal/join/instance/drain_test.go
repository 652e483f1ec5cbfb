package instance

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/join/mandate"
)

// Whichever keeps its vote has finished its work first.
func TestLocksWorkUntilTheLastInstanceHasDrained(t *testing.T) {
	for _, c := range []struct {
		hosts []string
		leave func(*Instance)
		drain time.Duration
	}{
		{[]string{"a", "b"}, (*Instance).Drain, 2 * time.Minute},
		{[]string{"a", "b", "c", "d"}, (*Instance).Drain, 30 * time.Second},
		{[]string{"a", "b"}, (*Instance).Leave, 8 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			e := s.environment()
			e.withoutJoin = true
			all := e.start(c.hosts...)
			s.areApart(all)
			time.Sleep(10 * time.Second)
			var leaving, closing sync.WaitGroup
			for _, in := range all {
				leaving.Go(func() { c.leave(in) })
			}
			leaving.Wait()
			finish := func(in *Instance) {
				closing.Go(func() {
					in.AwaitDrains()
					_ = in.Close() // the record shows whether that has worked
				})
			}
			var busy *Instance
			for _, in := range all {
				if busy == nil && in.Node() == nil {
					busy = in
				} else {
					finish(in)
				}
			}
			for begun := time.Now(); time.Since(begun) < c.drain; time.Sleep(time.Second) {
				s.token(busy, 0)
			}
			drained := time.Now()
			finish(busy)
			closing.Wait()
			if r := mandate.Peek(e.database.dump()); time.Since(drained) > time.Second/2 || r.Closed.Node == 0 {
				t.Errorf("%v after the last drain, the record has %+v", time.Since(drained), r)
			}
		})
	}
}

// A program with several instances may close them one after the other.
func TestLastVoterWaitsOnlyForLeaveTimeoutAfterALeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newSite(t).environment()
		all := e.start("a", "b")
		e.areApart(all)
		time.Sleep(10 * time.Second)
		begun := time.Now()
		go all[0].Leave()
		all[1].Leave()
		time.Sleep(2 * time.Second)
		for _, in := range all {
			if in.Node() != nil {
				in.AwaitDrains()
			}
		}
		if took := time.Since(begun); (took - all[0].cfg.LeaveTimeout).Abs() > 2*time.Second {
			t.Errorf("it has waited for %v", took)
		}
	})
}

// That is how a developer's machine shares a database.
func TestInstanceThatLeavesAtItsStartNeitherVotesNorTakesOverNorIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		e := s.environment()
		e.withoutJoin = true
		only := e.start("a")[0]
		s.token(only, 20*time.Second)
		laptop := e.start("laptop")[0]
		laptop.Leave()
		s.token(laptop, 10*time.Second)
		if time.Sleep(laptop.cfg.LeaveTimeout + time.Second); !chans.IsClosed(laptop.Ready()) {
			t.Error("the laptop is not ready")
		}
		begun := time.Now()
		only.Leave()
		only.AwaitDrains()
		if e.kill(only); time.Since(begun) > time.Second {
			t.Errorf("the only voter took %v to stop", time.Since(begun))
		}
		if time.Sleep(10 * time.Minute); laptop.Node() != nil {
			t.Error("the laptop is a member")
		}
		e.start("b")
		s.token(laptop, 15*time.Second)
	})
}
