package runqueue

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestMeterSeesASpikeAtOnceAndForgetsItWithinSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		m := &meter{yield: func() { time.Sleep(time.Second - time.Since(begun)) }}
		const ms = time.Millisecond
		for _, step := range []struct{ at, latest, peak time.Duration }{
			{0, 0, 0},
			{300 * ms, 300 * ms, 300 * ms}, // the probe still waits
			{1100 * ms, time.Second, time.Second},
			{1200 * ms, 0, time.Second},
			{4000 * ms, 0, 0},
			{time.Hour, 0, 0}, // a pause between two probes is no delay
		} {
			time.Sleep(step.at - time.Since(begun))
			if latest, peak := m.read(time.Now()); latest != step.latest || peak != step.peak {
				t.Errorf("%+v: got %v and %v", step, latest, peak)
			}
		}
	})
}
