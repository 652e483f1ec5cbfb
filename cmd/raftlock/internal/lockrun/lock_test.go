package lockrun

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/testcluster"
)

// revoked is a client whose permission was revoked.
type revoked struct{ client.Client }

func (revoked) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	return nil, client.ErrPermissionDenied
}

type stillHeld struct{ holding }

func (stillHeld) Err() error { return nil }

func TestLockTellsWhyItWasNotRenewed(t *testing.T) {
	w := newWitness(revoked{}, 0, "a")
	_, refusal := w.Renew(t.Context(), &client.RenewRequest{LockID: "a"})
	err := (&Lock{name: "a"}).ended(&invocation{witness: w}, supervise.Result{Reason: supervise.OutOfTime}, stillHeld{})
	if want := "could not be renewed in time (" + refusal.Error() + ")"; !strings.Contains(err.Error(), want) {
		t.Errorf("got %q, want %q in it", err, want)
	}
}

// If raftlock was stopped beyond the TTL, it cannot know whether the command had finished in time.
func TestLossDoesNotClaimThatTheCommandWasCutOff(t *testing.T) {
	err := (&Lock{name: "a"}).ended(&invocation{witness: newWitness(nil, 0, "a")}, supervise.Result{Reason: supervise.OutOfTime}, stillHeld{})
	if !strings.HasSuffix(err.Error(), "if it was still running") {
		t.Error(err)
	}
}

func TestLockTellsThatItWasPaused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 1, testcluster.WithGRPC())
		locks := cluster.Dial(cluster.ClientConfig())
		held, err := client.Hold(t.Context(), locks, "a", client.WithTTL(3*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = held.Release(t.Context()) }()
		locks.Pause()
		time.Sleep(5 * time.Second)
		locks.Resume()
		<-held.Done()
		err = (&Lock{name: "a"}).ended(&invocation{witness: newWitness(nil, 0, "a")}, supervise.Result{Reason: supervise.LockLost}, held)
		if !strings.Contains(err.Error(), "process was paused") {
			t.Error(err)
		}
	})
}
