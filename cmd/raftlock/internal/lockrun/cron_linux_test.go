package lockrun

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
)

// The end of --drain only asks the command to stop. A loss ends the run, also after that.
func TestRunOfCronEndsOnlyWithItsLock(t *testing.T) {
	for _, cause := range []error{context.Canceled, client.ErrLockLost} {
		s := &invocation{witness: newWitness(nil, time.Hour, "a"), signals: make(chan os.Signal, 1)}
		ctx, end := context.WithCancelCause(t.Context())
		held, unwatch := watchRun(s, &jobRun{ctx: ctx})
		end(cause)
		want, drained := cause, cause == context.Canceled
		if drained {
			if <-s.stop; held.Err() != nil {
				t.Errorf("the end of --drain counts as a loss: %v", held.Err())
			}
			want = client.ErrNotLockOwner
			s.witness.mu.Lock()
			s.witness.failed["a"] = want
			s.witness.mu.Unlock()
		}
		select {
		case <-held.Done():
		case <-time.After(30 * time.Second):
		}
		if !errors.Is(held.Err(), want) || chans.IsClosed(s.stop) != drained {
			t.Errorf("after %v, the run ends with %v", cause, held.Err())
		}
		unwatch()
		signal.Stop(s.signals)
	}
}
