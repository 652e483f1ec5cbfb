package schedule

import (
	"errors"
	"fmt"

	"github.com/raftlock/raftlock/client"
)

var (
	// ErrGivenUp is wrapped by the error that OnError receives when a due time will not be retried;
	// see WithMaxAttempts and Permanent. Use Trigger to run that due time again.
	ErrGivenUp = errors.New("the due time was given up")
	// ErrClock is wrapped by the error that OnError receives if this instance's clock is more than
	// a minute ahead of the leader's, or if the job record is dated in the future. Correct the
	// clock, and use Delete to reset a record that is dated in the future.
	ErrClock = errors.New("a clock is wrong")
	// ErrUnknownJob means that no instance has registered the job, or that the caller lacks the
	// "look" permission for it.
	ErrUnknownJob = errors.New("no such job")
	// ErrRunning is returned by Delete if the job's lock is held. Retry after the run.
	ErrRunning = errors.New("the job is running")
	// ErrRunFailed is returned by Request.Wait if a manual run failed, was interrupted, or was
	// replaced by a newer request. Manual runs are not retried.
	ErrRunFailed = errors.New("the run has not succeeded")

	errInterrupted   = errors.New("its instance stopped, or lost the lock")
	errStopped       = errors.New("a shutdown or a move has ended it before it finished")
	errOuterReturned = errors.New("the work around the job has released its lock during the run")
	errFutureDue     = errors.New("its due time is in the future: check the clock of the machine that has asked")
)

// Permanent marks an error as not retryable. If a job's function returns the result, or an error
// that wraps it, that due time is not retried. Later due times run as usual. It is the same marker as
// [client.Permanent]. Permanent(nil) returns nil.
func Permanent(err error) error { return client.Permanent(err) }

// isGivenUp outlives an error of the work that is a typed nil, whose Unwrap panics.
func isGivenUp(err error) bool {
	defer func() { _ = recover() }()
	return errors.Is(err, ErrGivenUp)
}

// PanicError is the error of a run that has panicked, or has called runtime.Goexit.
type PanicError struct {
	// Value was passed to panic. It is nil after Goexit.
	Value any
	// Stack is the stack of the run's goroutine.
	Stack []byte
}

// Error returns the panic value as text, without the stack.
func (e *PanicError) Error() string { return fmt.Sprint("panic: ", e.Value) }
