package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
)

// notTakenError is why there is no lock, in words for people. For programs it is the
// error around which it is.
type notTakenError struct {
	text string
	err  error
	held bool // the cluster has answered that the wait ended while another held the lock
}

func (e *notTakenError) Error() string { return e.text }

func (e *notTakenError) Unwrap() error { return e.err }

// Is lets a caller tell a wait for a held lock from an outage. Both are ErrTimeout.
func (e *notTakenError) Is(target error) bool { return e.held && target == ErrLockHeld }

// explain says which lock was not acquired, in what time, and why.
func (o *holdOptions) explain(err error, within time.Duration) error {
	if err == nil {
		return nil
	}
	text := fmt.Sprintf("did not get lock %q", o.req.LockID)
	details := detailsOf(err)
	late := errors.Is(err, ErrTimeout) && !errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	if late {
		text += fmt.Sprintf(" within %v", max(within, 0).Round(time.Millisecond)) // the deadline may have passed before the call
	}
	switch owner := details["owner_id"]; {
	case owner != "" && (late || errors.Is(err, ErrLockHeld)):
		text += ": held by " + owner
	case details["upgrade"] != "":
		text += ": shared locks need a newer build on all members; upgrade or start " + details["upgrade"]
	case details["recovery"] != "":
		text += ": the cluster was recovered or is new, and grants nothing for another " + details["recovery"]
	case errors.Is(err, ErrRateLimit): // also if it was repeated until the deadline
		text += ": " + reasonOf(err)
	case late && outcomeOf(err) == failure.OutcomeNotAcquired:
		text += ": held by another client"
	case late && errors.Is(err, ErrLeaderUnavailable):
		text += ": the cluster has no leader"
	case late:
		text += ": no answer from the cluster"
	default:
		text += ": " + reasonOf(err)
	}
	return &notTakenError{text: text, err: err, held: waitIsOver(err) || late && details["owner_id"] != ""}
}
