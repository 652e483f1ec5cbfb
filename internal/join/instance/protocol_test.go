package instance

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleClusterSendsNoReportOrViewAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.withClients("d", "e", "f")
		before := s.traffic.messages.Load()
		time.Sleep(10 * time.Second)
		if n := s.traffic.messages.Load() - before; n != 0 {
			t.Errorf("it has sent %d whole messages", n)
		}
	})
}
