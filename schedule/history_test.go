package schedule

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestHistoryHasTheLastTenAttempts(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.start(f.Client(), "* * * * *", lasting(3*time.Second), WithLock(client.WithClientID("web, 1")))
		sleepTo(11*time.Minute + 10*time.Second)
		f.trigger(epoch)
		sleepTo(12*time.Minute + time.Second)
		got, err := History(f.Context(), f.Client(), "report")
		due := epoch.Add(4 * time.Minute)
		oldest := Attempt{Due: due, Started: due, Instance: "web, 1", Duration: 3 * time.Second, Result: Succeeded}
		if err != nil || len(got) != 10 || got[0].Result != Running || !got[1].Manual || got[9] != oldest {
			f.Errorf("history %+v, error %v", got, err)
		}
	})
}
