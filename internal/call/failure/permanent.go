package failure

import "errors"

// marked also matches an error of package fence, which imports no other package of raftlock.
type marked interface {
	error
	RaftlockPermanent()
}

type permanent struct{ error }

func (e permanent) Unwrap() error    { return e.error }
func (permanent) RaftlockPermanent() {}

// MarkPermanent implements client.Permanent.
func MarkPermanent(err error) error {
	if err == nil {
		return nil
	}
	return permanent{err}
}

// IsMarkedPermanent reports whether a user's work has said that a retry cannot cure its error.
func IsMarkedPermanent(err error) bool {
	_, found := Find[marked](err)
	return found
}

// Find is errors.AsType for an error of a user's work. That may be a typed nil, whose Unwrap panics.
func Find[E error](err error) (_ E, found bool) {
	defer func() { _ = recover() }()
	return errors.AsType[E](err)
}
