package callstream

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPacerWaitsForALargeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		p := &pacer{calm: make(chan struct{}, 1)}
		for i, round := range []struct {
			size, back  int
			after, want time.Duration
		}{
			{64, 64, ms, 0}, // it does not know yet how long a batch takes
			{64, 60, ms, ms},
			{crowd - 1, 0, ms, 0},
			{64, 32, ms, 2 * ms}, // half of them wait for locks
			{64, 32, ms, 0},
			{64, 64, slowBatch + 1, 0},
			{64, 64, slowBatch, 0},
			{64, 0, ms, 2 * slowBatch},
		} {
			b, begun := new(batch), time.Now()
			b.missing.Store(int32(round.size))
			p.sends(b)
			time.AfterFunc(round.after, func() {
				for range round.back {
					p.back(b)
				}
			})
			if p.wait(); time.Since(begun) != round.want {
				t.Errorf("round %d: it waits %v, want %v", i, time.Since(begun), round.want)
			}
			time.Sleep(time.Second)
		}
	})
}
