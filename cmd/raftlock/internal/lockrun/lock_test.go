package lockrun

import (
	"context"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
)

// revoked is a client whose permission was revoked.
type revoked struct{ client.Client }

func (revoked) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	return nil, client.ErrPermissionDenied
}

func TestLockTellsWhyItWasNotRenewed(t *testing.T) {
	w := newWitness(revoked{}, 0, "a")
	_, refusal := w.Renew(t.Context(), &client.RenewRequest{LockID: "a"})
	err := (&Lock{name: "a"}).ended(&invocation{witness: w}, supervise.Result{Reason: supervise.OutOfTime}, nil)
	if want := "could not be renewed in time (" + refusal.Error() + ")"; !strings.Contains(err.Error(), want) {
		t.Errorf("got %q, want %q in it", err, want)
	}
}

// If raftlock was stopped beyond the TTL, it cannot know whether the command had finished in time.
func TestLossDoesNotClaimThatTheCommandWasCutOff(t *testing.T) {
	err := (&Lock{name: "a"}).ended(&invocation{witness: newWitness(nil, 0, "a")}, supervise.Result{Reason: supervise.OutOfTime}, nil)
	if !strings.HasSuffix(err.Error(), "unless it had finished by then") {
		t.Error(err)
	}
}
