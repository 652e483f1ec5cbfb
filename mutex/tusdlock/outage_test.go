package tusdlock_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/mutex/tusdlock"
	"github.com/raftlock/raftlock/testcluster"
)

func TestLockWaitsThroughAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		locker := tusdlock.New(c.Client(), "upload/")
		c.Partition()
		time.Sleep(time.Second)
		time.AfterFunc(time.Minute, c.Heal)
		lock, _ := locked(t, locker, "a")
		if err := lock.Unlock(); err != nil {
			t.Error(err)
		}
	})
}
