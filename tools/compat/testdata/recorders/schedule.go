package schedule

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/raftlock/raftlock/testcluster"
)

// The job has six fields. It has run at 00:00:30 and 00:20:30.
func samples(t *testing.T) map[string][]byte {
	f := &fixture{T: t, Cluster: testcluster.New(t, 1, testcluster.WithSeed(1))}
	stop := f.start(f.Client(), "30 */20 * * * *", nil, WithCatchUp(All), WithSeconds())
	sleepTo(21 * time.Minute)
	stop()
	return map[string][]byte{"seconds.json": orPanic(json.Marshal(f.records("report")[0].Metadata))}
}
