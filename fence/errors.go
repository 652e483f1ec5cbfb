package fence

import (
	"errors"
	"fmt"
)

// ErrStale is returned if the resource has already seen a higher token, which means that the caller
// has lost the lock to another holder. The operation was not performed, and a retry with the same
// token fails too. For details, use errors.As with a [*StaleError].
var ErrStale = errors.New("fence: stale token")

// ErrInvalidToken is returned if a token is missing or is not a positive integer. The operation was
// not performed.
var ErrInvalidToken = errors.New("fence: invalid token")

// StaleError describes a rejected token. It wraps [ErrStale].
type StaleError struct {
	Resource string // the name of the resource
	Token    int64  // the rejected token
	Greatest int64  // the lowest token that the resource still accepts; greater than Token
}

func (e *StaleError) Error() string {
	return fmt.Sprintf("%v: resource %q has seen token %d, refused token %d", ErrStale, e.Resource, e.Greatest, e.Token)
}

// Unwrap returns [ErrStale].
func (e *StaleError) Unwrap() error { return ErrStale }

// invalidToken quotes the value, which was an argument or a header.
func invalidToken(value string) error {
	return fmt.Errorf("%w: got %.64q, want an integer from 1 to 9223372036854775807", ErrInvalidToken, value)
}
