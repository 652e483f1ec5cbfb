package schedule

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/testutil/released"
)

// The release has run the job at 00:00:30 and 00:20:30. The next instance starts after two more due times.
func TestReleasedJobWithSecondsGoesOn(t *testing.T) {
	released.Each(t, "seconds.json", func(t *testing.T, file string) {
		var metadata map[string]string
		released.RoundTrip(t, file, &metadata)
		inCluster(t, func(f *fixture) {
			sleepTo(61 * time.Minute)
			_, err := f.Client().Acquire(f.Context(), &client.AcquireRequest{LockID: jobrecord.NewLock("report"), ClientID: "release", TTL: time.Hour, Metadata: metadata})
			f.must(err)
			f.start(f.Client(), "30 */20 * * * *", nil, WithCatchUp(All), WithSeconds())
			sleepTo(81 * time.Minute)
			if got := f.dueTimes(time.TimeOnly); got != "00:40:30 01:00:30 01:20:30" {
				f.Errorf("the runs are %s", got)
			}
			if got := f.status().Schedule; got != metadata["schedule"] {
				f.Errorf("the expression %q is stored as %q, so a rollout or a rollback takes it for a new one", metadata["schedule"], got)
			}
		})
	})
}
