package clock

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Entries are set, moved and stopped at random. Some jobs block.
func TestAgendaStartsNothingLate(t *testing.T) {
	for _, n := range []int{crowd - 1, 5000} {
		synctest.Test(t, func(t *testing.T) {
			warp := NewWarp()
			warp.SkewRate(1e6)
			c, dice, over := warp.Clock(), rand.New(rand.NewPCG(1, 2)), make(chan struct{})
			defer close(over)
			var started sync.WaitGroup
			for i := range n {
				wait, slack := time.Duration(1+dice.IntN(5000))*time.Millisecond, time.Duration(0)
				isJob, stops, due := i%4 != 0, i%7 == 0, c.Now().Add(wait)
				add := c.Agenda().Alarm
				if isJob {
					add = c.Agenda().Job
				}
				if isJob && n >= crowd {
					slack = wait / slackShare
				}
				e := add(func() {
					if early := due.Sub(c.Now()); stops || early < 0 || early > slack {
						t.Errorf("entry %d of %d starts %v early, may %v; stopped: %v", i, n, early, slack, stops)
					}
					if started.Done(); i%2 == 0 {
						<-over
					}
				})
				e.Set(time.Duration(1+dice.IntN(5000)) * time.Millisecond)
				if e.Set(wait); stops {
					e.Stop()
				} else {
					started.Add(1)
				}
			}
			started.Wait()
			if synctest.Wait(); warp.Timers() != 0 {
				t.Error("an agenda without entries has a timer")
			}
		})
	}
}
