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
	lock   string
	within time.Duration
	err    error
}

// explain says which lock was not acquired, in what time, and why. The words are made only on
// demand, because most errors of an overload are never printed.
func (o *holdOptions) explain(err error, within time.Duration) error {
	if err == nil {
		return nil
	}
	return &notTakenError{o.req.LockID, within, err}
}

func (e *notTakenError) Unwrap() error { return e.err }

// Is lets a caller tell a wait for a held lock from an outage. Both are ErrTimeout.
func (e *notTakenError) Is(target error) bool {
	return target == ErrLockHeld && (waitIsOver(e.err) || e.isLate() && detailsOf(e.err)["owner_id"] != "")
}

func (e *notTakenError) isLate() bool {
	return errors.Is(e.err, ErrTimeout) && !errors.Is(e.err, context.Canceled) || errors.Is(e.err, context.DeadlineExceeded)
}

func (e *notTakenError) Error() string {
	err, late := e.err, e.isLate()
	text := fmt.Sprintf("did not get lock %q", e.lock)
	details := detailsOf(err)
	if late {
		text += fmt.Sprintf(" within %v", max(e.within, 0).Round(time.Millisecond)) // the deadline may have passed before the call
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
	case errors.Is(err, ErrOverloaded):
		text += ": " + ErrOverloaded.Error()
	case late && outcomeOf(err) == failure.OutcomeNotAcquired:
		text += ": held by another client"
	case late && errors.Is(err, ErrLeaderUnavailable):
		text += ": the cluster has no leader"
	case late:
		text += ": no answer from the cluster"
	default:
		text += ": " + reasonOf(err)
	}
	return text
}
