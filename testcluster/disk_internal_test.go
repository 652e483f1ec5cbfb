package testcluster

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/clock"
)

// The answer to a pre-vote comes with an empty append. A real disk never sees that.
func TestSlowDiskDoesNotDelayAnEmptyAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f faults
		f.mu.dice = rand.New(rand.NewPCG(1, 1))
		f.slow(time.Second, 0)
		disk := newFaultyDisk(raftlock.NewMemoryStorage(), &f, newProcess(clock.Clock{}))
		if _, err := disk.Load(); err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		err := disk.Append(nil, nil)
		if took := time.Since(begun); err != nil || took != 0 {
			t.Errorf("an empty append took %v, with the error %v", took, err)
		}
	})
}
