package failure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/pb"
)

// API has the public errors of package client, which this package cannot import. E is
// *client.ClientError, and V is *client.ValidationError.
type API[E, V error] struct {
	NewError        func(op string, err error, code pb.ErrorCode, details map[string]string) E
	NewInvalid      func(field string, value any, message string) V
	FromCode        func(pb.ErrorCode) error
	Closed, Unknown error // ErrClientClosed and ErrOutcomeUnknown
	Overloaded      error // ErrOverloaded

	shedOnce    sync.Once
	shed, stuck error // the reasons of shedAtDeadline and stuckAtDeadline
}

// Of returns the error of a failed operation. It is the same for all kinds of clients.
func (a *API[E, V]) Of(op string, f *Failure) E {
	a.shedOnce.Do(func() { a.shed, a.stuck = a.join(shedAtDeadline), a.join(stuckAtDeadline) })
	var err error
	switch f {
	case shedAtDeadline:
		err = a.shed
	case stuckAtDeadline:
		err = a.stuck
	default:
		err = a.join(f)
	}
	details := f.PublicDetails()
	delete(details, detailExplained)
	return a.NewError(op, err, f.Code, details)
}

// join returns all errors that f stands for, as one.
func (a *API[E, V]) join(f *Failure) error {
	err := f.Err
	if err == nil {
		err = a.reason(f)
	}
	if f.Outcome == OutcomeUnknown && !errors.Is(err, a.Unknown) {
		unavailable := a.FromCode(pb.ErrorCode_UNAVAILABLE)
		if f.Code != pb.ErrorCode_TIMEOUT && !errors.Is(err, unavailable) { // it always comes with one of the two
			err = fmt.Errorf("%w: %w", err, unavailable)
		}
		err = fmt.Errorf("%w: %w", err, a.Unknown)
	}
	if f.Cause != nil && !errors.Is(err, f.Cause) {
		err = fmt.Errorf("%w: %w", err, f.Cause)
	}
	if f.Answered && f.Code == pb.ErrorCode_UNAVAILABLE {
		err = MarkAnswered(err)
	}
	if errors.Is(f.Cause, context.Canceled) {
		return cancelled{err, a.FromCode(pb.ErrorCode_UNAVAILABLE)}
	}
	return err
}

// cancelled is the error of a call that its caller has ended. Programs rely on its being
// ErrUnavailable, but people must not read it as an outage.
type cancelled struct{ err, unavailable error }

func (c cancelled) Unwrap() error { return c.err }

func (c cancelled) Error() string {
	return strings.Replace(c.err.Error(), c.unavailable.Error()+": ", "", 1)
}

func (a *API[E, V]) reason(f *Failure) error {
	err := cmp.Or(a.FromCode(f.Code), a.FromCode(pb.ErrorCode_INTERNAL_ERROR)) // OK is no failure, whoever says so
	switch {
	case f.ClientClosed:
		err = a.Closed
	case f.Closed:
		err = fmt.Errorf("%w: %w", err, closedMember{a.Closed})
	case f.IsShed():
		return fmt.Errorf("%w: %w", err, a.Overloaded)
	}
	reason := f.Reason
	if f.Code == pb.ErrorCode_RATE_LIMITED || f.Code == pb.ErrorCode_WAIT_QUEUE_FULL || f.Details[detailExplained] != "" {
		reason = a.ReasonOf(f) // these may come from the leader, and a Reason does not travel
	}
	if field := f.Details["field"]; field != "" {
		return fmt.Errorf("%w: %w", err, a.NewInvalid(field, f.Details["value"], a.ReasonOf(f)))
	}
	if reason == "" || reason == err.Error() {
		return err
	}
	return fmt.Errorf("%w: %s", err, reason)
}

// ReasonOf is f in words, without what its error says anyway. A message from the network is the
// whole text of the error that the member has made with Of.
func (a *API[E, V]) ReasonOf(f *Failure) string {
	if f.Reason != "" {
		return f.Reason
	}
	if _, rest, ok := strings.Cut(f.Message, "for field '"+f.Details["field"]+"': "); ok {
		return rest
	}
	text := strings.TrimPrefix(strings.TrimSuffix(f.Message, a.Unknown.Error()), fmt.Sprint(a.FromCode(f.Code)))
	return strings.Trim(text, ": ")
}

// closedMember is why a call fails at a member that has ended. Its clients are closed with
// it: they cannot go to another member, so a retry cannot help.
type closedMember struct{ clientClosed error }

func (closedMember) Error() string     { return lifetime.ErrClosed.Error() }
func (c closedMember) Unwrap() []error { return []error{lifetime.ErrClosed, c.clientClosed} }
