package failure

import (
	"errors"
	"fmt"
)

// answered is an outage that a member has told of. Its code is also that of a failed connection.
type answered struct{ error }

func (a answered) Unwrap() error { return a.error }

// MarkAnswered makes WasAnswered true of an error.
func MarkAnswered(err error) error { return answered{err} }

// WasAnswered reports whether a member has answered a remote call that has failed as unavailable.
// Then the endpoints are right, and the text has the member's reason.
func WasAnswered(err error) bool {
	_, found := errors.AsType[answered](err)
	return found
}

// Unrecorded is the error of Once for a job that has succeeded, but has no record of that.
type Unrecorded struct {
	Job string
	Err error
}

func (e *Unrecorded) Unwrap() error { return e.Err }

func (e *Unrecorded) Error() string {
	return fmt.Sprintf("job %q succeeded, but that could not be recorded, so it may run again: %v", e.Job, e.Err)
}
