package lease

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
)

// Whatever the order of renewals, delays and suspends, the work stops before the table's end, and for good.
func TestHolderStopsBeforeTheTable(t *testing.T) {
	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			dice, warp := rand.New(rand.NewPCG(seed, 0)), clock.NewWarp()
			own, ttl := warp.Clock(), time.Duration(1+dice.IntN(30))*time.Second
			var tableEnd time.Time // by the wall clock, which counts suspends
			ask := func() Offer {
				asked := own.Mark()
				tableEnd = own.Date().Add(ttl)
				if d := clock.SleepNoise + time.Duration(dice.Int64N(int64(ttl*2/3))); dice.IntN(3) == 0 {
					warp.Pause()
					time.Sleep(d)
					warp.Wake()
				} else {
					time.Sleep(d)
				}
				return Offer{ExpiresAt: asked.Time().Add(ttl), Asked: asked, Span: ttl}
			}
			var s State
			first := ask()
			s.Grant(own.Mark(), first)
			for range 20 {
				if left := s.Left(own.Mark()); s.Phase == Held && (left <= 0 || left > tableEnd.Sub(own.Date())-Margin(ttl)) {
					t.Fatalf("seed %d: the holder has %v left, and the table %v", seed, left, tableEnd.Sub(own.Date()))
				}
				renewed := ask()
				s.Advance(own.Mark())
				if held := s.Phase == Held; s.Extend(own.Mark(), renewed) != held || s.Extend(own.Mark(), first) {
					t.Fatalf("seed %d: a renewal must extend a lease just if it is new and the lease is held (%t)", seed, held)
				}
			}
		})
	}
}

func TestGrantThatIsGoneCountsAsReleasedOnlyAfterAnUnknownRelease(t *testing.T) {
	for earlier, want := range map[Answer]bool{NotApplied: false, Unknown: true} {
		var s State
		s.StartRelease()
		s.FinishRelease(earlier)
		if !s.StartRelease() || s.FinishRelease(Gone) != want || s.StartRelease() {
			t.Errorf("after answer %d: %+v", earlier, s)
		}
	}
}
