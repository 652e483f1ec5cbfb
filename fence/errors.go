package fence

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/base/grantinfo"
)

// ErrStale is returned if the resource has already seen a higher token, which means that the caller
// has lost the lock to another holder. The operation was not performed, and a retry with the same
// token fails too. For details, use errors.As with a [*StaleError].
var ErrStale = errors.New("fence: stale token")

// ErrInvalidToken is returned if a token is missing or is not a positive integer. The operation was
// not performed.
var ErrInvalidToken = errors.New("fence: invalid token")

// ErrTxEnded is returned by [DB.Tx] and its variants if the transaction has ended before the function
// returned. The error also matches the function's own, if there is one. [DB.Once] has stored no run.
//
// Part of the work may have committed, so fix the function, and check the data before a retry. In
// MySQL and SQLite, that is the work before an early commit. In PostgreSQL and SQLite, it is the
// statements after the end, and these were not fenced. If a job returns such an error of Once, package
// schedule gives up on that due time, because each retry would commit that part again.
//
// In MySQL and SQLite, if the context ends or the connection breaks, [DB.Once] takes up to 2 s more to
// look for an early commit.
var ErrTxEnded = errors.New("fence: the transaction ended early")

// ErrOutcomeUnknown is returned by [DB.Tx] and its variants if the commit may or may not have taken
// effect, for example because the connection broke or the context ended during it. The error also
// matches that cause. [DB.Once] is safe to repeat. Repeat Tx only if its function is idempotent.
var ErrOutcomeUnknown = errors.New("fence: the outcome of the commit is unknown")

// ErrSecondCall is returned by [DB.Once] if an earlier call of the same run has had that name and due time,
// as in a loop. The function was not called. Give each step its own name, or do all steps in one call. If a job has
// passed its context, and returns this error, it gives up on that due time, because each retry would fail in the same way.
var ErrSecondCall = errors.New("fence: second call of Once in one run")

// ErrOtherService is returned by a [DB] if the name's token was stored by a service whose arbiter has another name.
// The operation was not performed, and a retry fails too. If the stored token is higher, the error also matches [ErrStale].
var ErrOtherService = errors.New("fence: the name belongs to another service")

// isRefusal reports whether err is the answer to a token, which explains itself.
func isRefusal(err error) bool { return errors.Is(err, ErrStale) || errors.Is(err, ErrOtherService) }

// secondCall is permanent only with the holder's context. Any other caller may be a leader, which that would end.
func (c call) secondCall(g grantinfo.Grant) error {
	err := fmt.Errorf("%w for %q and the due time %s, so its function was not called; do all steps in one call,"+
		" or give each its own name, as in fenced.And(lock).Once(ctx, lock+\"/\"+step, …)", ErrSecondCall, c.name, c.due.Format(time.RFC3339))
	if g.Runs == nil {
		return err
	}
	return permanent{err}
}

// otherService is the refusal of a name whose stored token is that of another service.
func (c call) otherService(stored int64) error {
	err := fmt.Errorf("%w: the token of %q was stored under an arbiter's name other than %q; give each service its own lock names,"+
		" or its own table with fence.WithTable; if this service has changed its arbiter's name, or the data is a copy,"+
		" stop all holders, and run: UPDATE %s SET token = 0", ErrOtherService, c.name, c.service, c.table)
	if stored > c.token {
		return alsoStale{err, c.stale(stored)}
	}
	return err
}

func (c call) stale(stored int64) error {
	return &StaleError{Resource: strings.Clone(c.name), Token: c.token, Greatest: stored}
}

// alsoStale has only the text of its first error, which knows the cause.
type alsoStale struct {
	error
	stale error
}

func (e alsoStale) Unwrap() []error { return []error{e.error, e.stale} }

// permanent makes package schedule give up on the due time.
type permanent struct{ error }

func (e permanent) Unwrap() error    { return e.error }
func (permanent) RaftlockPermanent() {}

// The first tokens of two clusters differ by the microseconds between their starts.
const (
	tokensPerMillisecond = int64(time.Millisecond / time.Microsecond)
	tokensPerHour        = int64(time.Hour / time.Microsecond)
)

// StaleError describes a rejected token. It wraps [ErrStale].
type StaleError struct {
	Resource string // the name of the resource
	Token    int64  // the rejected token
	Greatest int64  // the lowest token that the resource still accepts; greater than Token
}

func (e *StaleError) Error() string {
	text := fmt.Sprintf("%v: resource %q has seen token %d, refused token %d", ErrStale, e.Resource, e.Greatest, e.Token)
	ahead := e.Greatest - e.Token
	if ahead < tokensPerMillisecond {
		return text
	}
	// Many grants or a recovery of the same cluster also put the token ahead, so the cures come with their condition.
	text += " (if new holders are refused too, the stored token is from another cluster; if that is another service's," +
		" give each service its own lock names, or its own table with fence.WithTable"
	if hours := ahead / tokensPerHour; hours >= 1 {
		text += fmt.Sprintf("; if it is %d h ahead because the data is a copy, as of production's, stop all holders, and reset the stored tokens to 0;"+
			" in a test, use an empty database, because a test's cluster has lower tokens than one with an arbiter", hours)
	}
	return text + ")"
}

// Unwrap returns [ErrStale].
func (e *StaleError) Unwrap() error { return ErrStale }

// invalidToken quotes the value, which was an argument or a header.
func invalidToken(value string) error {
	return fmt.Errorf("%w: got %.64q, want an integer from 1 to 9223372036854775807", ErrInvalidToken, value)
}

// refuseGroup refuses a group's name for the token of one item, because the items would make each other's tokens stale.
func refuseGroup(name string, grant grantinfo.Grant) error {
	if grant.Group == "" || name != grant.Group {
		return nil
	}
	return fmt.Errorf("fence: %q is the name of the group, but the token is that of one item; pass %q, which group.ItemLock returns", name, grant.Locks[0])
}
