package instance

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// dialRate is how many connections n instances that wait for init open in a second, once they have met.
func dialRate(tb testing.TB, n int) float64 {
	var hosts []string
	for i := range n {
		hosts = append(hosts, fmt.Sprint("h", i))
	}
	s := newSite(tb, hosts...)
	for _, host := range hosts {
		s.start(host)
	}
	const span = 16 * time.Second
	time.Sleep(span)
	s.traffic.dials.Store(0)
	time.Sleep(span)
	return float64(s.traffic.dials.Load()) / span.Seconds()
}

func TestWaitingInstancesKeepTheirConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if rate := dialRate(t, 6); rate > 1 {
			t.Errorf("six instances open %v connections a second", rate)
		}
	})
}

// Run it with -benchtime 1x.
func BenchmarkHundredInstancesWaitForInit(b *testing.B) {
	b.ReportMetric(dialRate(b, 100), "connections/s")
}
