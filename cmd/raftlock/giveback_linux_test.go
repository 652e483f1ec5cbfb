package main

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
)

// --wait ends during the call for the second lock of a set. The hold then releases the first
// in the background, and the exit must not cut that off.
func TestTimeoutOfASetFreesItsLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, cmd := &locking{name: "a", and: []string{"b"}, ttl: time.Hour, wait: time.Minute}, lockCommand()
		cmd.SetContext(t.Context())
		locks := &halfSet{}
		err := l.runLocked(&invocation{cmd: cmd, witness: newWitness(locks, l.ttl, l.names()...)})
		if code := report(t.Context(), err, "raftlock lock", true, io.Discard); code != exitNotAcquired {
			t.Errorf("exit code %d: %v", code, err)
		}
		if !locks.released.Load() {
			t.Error("raftlock exits, and the first lock is held")
		}
		time.Sleep(time.Minute) // for the hold's own release
	})
}

// halfSet is a client that grants the lock a, and is late with all others. A release takes a moment.
type halfSet struct {
	answering
	released atomic.Bool
}

func (*halfSet) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if req.LockID == "a" {
		return &client.AcquireResult{Acquired: true, Lock: &client.Lock{Version: 7, ExpiresAt: time.Now().Add(req.TTL)}}, nil
	}
	<-ctx.Done()
	return nil, client.ErrTimeout
}

func (h *halfSet) Release(_ context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	<-time.After(10 * time.Millisecond)
	h.released.Store(req.LockID == "a" && req.ClientID != "" && req.Version == 7)
	return &client.ReleaseResult{Released: true}, nil
}
