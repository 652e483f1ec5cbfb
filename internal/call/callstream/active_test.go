package callstream

import (
	"testing"
	"time"
)

func TestOnlyStreamsWithRecentAcquiresAreActive(t *testing.T) {
	var active activeClients
	streams, now := make([]time.Time, 100), time.Now()
	for _, sending := range []uint32{100, 3, 40} {
		for range 30 {
			now = now.Add(activePeriod / 10)
			for i := range sending {
				streams[i] = active.add(streams[i], now)
			}
		}
		if got := active.count(); got != sending {
			t.Errorf("%d streams count, want %d", got, sending)
		}
	}
	if active.add(streams[0], now.Add(time.Minute)); active.count() != 1 {
		t.Errorf("after a pause, %d streams count", active.count())
	}
}
