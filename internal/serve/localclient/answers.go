package localclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/failure"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// What the loop replies, in the types of package client. A refused call returns
// its result, with Error set, and a *client.ClientError.

// refuse makes the answer to a call that did not reach the table.
func (c *localClient) refuse(op string, f *failure.Failure) (*client.ErrorDetail, error) {
	err := ErrorOf(op, f, nil)
	return detailOf(err), err
}

// ErrorOf is the error of a failure; cause is the error of the call's context,
// if that ended it, or what causeIn returns.
func ErrorOf(op string, f *failure.Failure, cause error) error {
	err := client.ErrorFromCode(f.Code)
	switch {
	case f == clientClosed:
		err = client.ErrClientClosed
	case f.Closed:
		err = fmt.Errorf("%w: %w", err, closedMember{})
	}
	if field := f.Details["field"]; field != "" {
		err = fmt.Errorf("%w: %w", err, client.NewValidationError(field, f.Details["value"], f.Message))
	}
	if f.Outcome() == failure.OutcomeUnknown {
		if f.Code != pb.ErrorCode_TIMEOUT && f.Code != pb.ErrorCode_UNAVAILABLE { // it comes with one of these
			err = fmt.Errorf("%w: %w", err, client.ErrUnavailable)
		}
		err = fmt.Errorf("%w: %w", err, client.ErrOutcomeUnknown)
	}
	if f.Code == pb.ErrorCode_RATE_LIMITED || f.Details[failure.DetailUpgrade] != "" || f.Details["recovery"] != "" {
		err = fmt.Errorf("%w: %s", err, f.Message)
	}
	if f.Reason != "" {
		err = fmt.Errorf("%w: %s", err, f.Reason)
	}
	if cause != nil {
		err = fmt.Errorf("%w: %w", err, cause)
	}
	return client.NewClientError(op, err, f.Code, maps.Clone(f.Details)) // many calls share f
}

// closedMember is why a call fails at a member that has ended. Its clients are closed with
// it: they cannot go to another member, so a retry cannot help.
type closedMember struct{}

func (closedMember) Error() string   { return lifetime.ErrClosed.Error() }
func (closedMember) Unwrap() []error { return []error{lifetime.ErrClosed, client.ErrClientClosed} }

// detailOf is the ErrorDetail that goes with an error of ErrorOf.
func detailOf(err error) *client.ErrorDetail {
	var ce *client.ClientError
	if !errors.As(err, &ce) {
		return nil
	}
	return &client.ErrorDetail{Code: ce.Code, Message: ce.Err.Error(), Details: ce.Details}
}

// refusalOf is the answer to a command that the table refused.
func refusalOf(op string, rep *replica.Reply) (*client.ErrorDetail, error) {
	err := ErrorOf(op, failureIn(rep), causeIn(&rep.Result))
	return detailOf(err), err
}

// causeIn is what the leader has added to the table's refusal, or nil.
func causeIn(res *command.Result) error {
	if res.Code == pb.ErrorCode_RATE_LIMITED && res.Position == command.TableFull {
		return callctx.ErrTableFull
	}
	return nil
}

// failureIn is the table's refusal in a reply, with its details.
func failureIn(rep *replica.Reply) *failure.Failure {
	res := &rep.Result
	f := &failure.Failure{Code: res.Code, Details: map[string]string{}}
	version := strconv.FormatInt(res.Lock.Version, 10)
	switch res.Code {
	case pb.ErrorCode_LOCK_HELD:
		f.Details["owner_id"] = res.Lock.Owner
		f.Details["version"] = version
		f.Details["retry_after_ms"] = strconv.FormatInt(adviceFor(&res.Lock, rep).InitialBackoff.Milliseconds(), 10)
	case pb.ErrorCode_NOT_LOCK_OWNER, pb.ErrorCode_VERSION_MISMATCH:
		f.Details["version"] = version
	case pb.ErrorCode_LOCK_NOT_HELD:
		f.Details["last_version"] = version
	case pb.ErrorCode_WAIT_QUEUE_FULL:
		f.Details["depth"] = strconv.Itoa(int(res.Lock.Waiters))
		f.Details["limit"] = strconv.FormatInt(res.Limit, 10)
	case pb.ErrorCode_TIMEOUT:
		f.Details[failure.DetailOutcome] = failure.OutcomeNotAcquired
		if res.Lock.Held() {
			f.Details["owner_id"], f.Details["version"] = res.Lock.Owner, version
		}
	case pb.ErrorCode_RATE_LIMITED:
		f.Message = "no room for another lock or waiter"
		f.Details[failure.DetailOutcome] = failure.OutcomeNotAcquired
		f.Details["limit"] = strconv.FormatInt(res.Limit, 10)
	}
	return f
}

func refusedAcquire(op string, rep *replica.Reply) (*client.AcquireResult, error) {
	detail, err := refusalOf(op, rep)
	result := &client.AcquireResult{Error: detail}
	if rep.Result.Code == pb.ErrorCode_LOCK_HELD {
		result.BackoffAdvice = adviceFor(&rep.Result.Lock, rep)
	}
	return result, err
}

// refusedEnqueue says if an earlier attempt may have been applied. That one may have changed
// a wait, and so ended it.
func refusedEnqueue(op string, rep *replica.Reply) (*client.EnqueueResult, error) {
	f := failureIn(rep)
	if rep.Unsure {
		f = f.StillUnknown()
	}
	err := ErrorOf(op, f, causeIn(&rep.Result))
	return &client.EnqueueResult{Error: detailOf(err)}, err
}

// refusedCancel names the owner if the waiter's turn came first. A remote client that repeats
// the call could not tell that from the work of its earlier attempt.
func refusedCancel(op string, rep *replica.Reply, cmd *command.Command) (*client.CancelWaitResult, error) {
	f := failureIn(rep)
	switch {
	case f.Code == pb.ErrorCode_NOT_WAITING && !rep.Result.ShowsCancelled(cmd):
		f.Details["owner_id"] = cmd.Client
	case f.Code == pb.ErrorCode_VERSION_MISMATCH && rep.Unsure:
		f = f.StillUnknown() // an earlier attempt may have ended the wait that it names
	}
	err := ErrorOf(op, f, nil)
	return &client.CancelWaitResult{Error: detailOf(err)}, err
}

// lockOf is the grant in a reply. Its end counts from an instant before the
// answer was given, by this process's monotonic clock.
func lockOf(rep *replica.Reply) *client.Lock {
	l := &rep.Result.Lock
	return &client.Lock{
		LockID:     l.ID,
		OwnerID:    l.Owner,
		Version:    l.Version,
		AcquiredAt: wallTime(l.Acquired),
		ExpiresAt:  rep.At.Add(time.Duration(rep.Remaining)),
		Metadata:   l.Metadata.ToMap(),
		Floor:      cmp.Or(l.Floor, l.Version),
	}
}

// infoOf is a lock as a read at rep.now found it.
func infoOf(l *fsm.Listed, rep *replica.Reply) *client.LockInfo {
	info := &client.LockInfo{
		LockID:         l.ID,
		OwnerID:        l.Owner,
		Version:        l.Version,
		WaiterCount:    l.Waiters,
		Metadata:       l.Metadata.ToMap(),
		LastModifiedAt: wallTime(l.Modified),
		HolderCount:    l.Holders,
	}
	if l.Held() {
		info.AcquiredAt = wallTime(l.Acquired)
		info.ExpiresAt = instant(rep, l.End)
	}
	for i := range l.Queue {
		w := &l.Queue[i]
		info.WaitersInfo = append(info.WaitersInfo, &client.WaiterInfo{
			ClientID:   w.Client,
			EnqueuedAt: wallTime(w.Joined),
			TimeoutAt:  instant(rep, w.Timeout),
			Priority:   w.Priority,
			Position:   w.Position,
			Weight:     max(w.Share.Weight, 1),
			Limit:      max(w.Share.Limit, 1),
		})
	}
	for i := range l.Grants {
		g := &l.Grants[i]
		info.Holders = append(info.Holders, &client.HolderInfo{
			ClientID:   g.Client,
			Version:    g.Version,
			AcquiredAt: wallTime(g.Acquired),
			ExpiresAt:  instant(rep, g.End),
			Metadata:   g.Metadata.ToMap(),
			Weight:     max(g.Share.Weight, 1),
			Limit:      max(g.Share.Limit, 1),
		})
	}
	return info
}

// instant is the local instant of a cluster time, as rep saw the two together.
// What has passed is now.
func instant(rep *replica.Reply, t command.Time) time.Time {
	return rep.At.Add(time.Duration(max(0, t-rep.Now)))
}

func wallTime(us int64) time.Time {
	if us == 0 {
		return time.Time{}
	}
	return time.UnixMicro(us)
}

// Advice on how long to stay away from a lock.
const (
	minBackoff    = 50 * time.Millisecond
	freeBackoff   = time.Second // the longest for a free lock
	heldBackoff   = 30 * time.Second
	advisedFactor = 1.5
	advisedJitter = 0.2
)

// adviceFor advises by what the grant has left, how long the lock is usually
// held, and how many wait for it: a caller behind a long queue has no reason to
// come back soon, but no grant is worth waiting for longer than it lasts. What is
// usual says more than what the holder has asked for, once it is known.
func adviceFor(l *command.Lock, rep *replica.Reply) *client.BackoffAdvice {
	advice := &client.BackoffAdvice{
		InitialBackoff: minBackoff, MaxBackoff: freeBackoff,
		Multiplier: advisedFactor, JitterFactor: advisedJitter,
	}
	remaining := time.Duration(rep.Remaining)
	if !l.Held() || remaining == 0 {
		return advice
	}
	turn := remaining / 16
	if usual := time.Duration(rep.Usual); usual > 0 {
		turn = min(remaining, remaining/64+usual/2)
	}
	share := turn * time.Duration(min(int(l.Waiters)+1, 16))
	advice.InitialBackoff = min(max(minBackoff, share), heldBackoff, remaining)
	advice.MaxBackoff = min(max(freeBackoff, 4*advice.InitialBackoff), heldBackoff, remaining)
	return advice
}

// estimatedWait guesses how long a waiter will wait: each grant before it for
// as long as the present one still lasts.
func estimatedWait(rep *replica.Reply) time.Duration {
	remaining := time.Duration(rep.Remaining)
	turns := time.Duration(rep.Result.Position) + 1
	if remaining > longest/turns {
		return longest
	}
	return remaining * turns
}

func checkListing(req *client.GetLocksRequest) *failure.Failure {
	fault := cmp.Or(input.Count("limit", req.Limit), input.Count("offset", req.Offset), input.StartAfter(req.StartAfter))
	if f := req.Filter; f != nil {
		fault = cmp.Or(fault,
			input.Pattern("lock_id_pattern", f.LockIDPattern), input.Pattern("owner_id_pattern", f.OwnerIDPattern))
	}
	return failure.Faulty(pb.ErrorCode_INVALID_ARGUMENT, cmp.Or(fault, input.Changes(req.After, req.Wait, beyondNames(req.Filter))))
}

// listingOf scans the clone of the table in a reply. A limit of 0 gathers all
// pages of it, so that they are of one moment. If only is not nil, no other locks are listed.
func listingOf(ctx context.Context, op string, req *client.GetLocksRequest, rep *replica.Reply, only []string) (*client.GetLocksResult, error) {
	query := fsm.Query{
		Filter: filterOf(req.Filter, rep), Only: only, StartAfter: req.StartAfter,
		Offset: int(req.Offset), Limit: int(req.Limit), Waiters: req.IncludeWaiters,
		GivenUp: func() bool { return ctx.Err() != nil },
	}
	view := callctx.ViewOf(ctx)
	query.Filter.Visible, query.Filter.OwnerName = view.Lock, view.Owner
	result := &client.GetLocksResult{Revision: rep.Table.Revision()}
	for first := true; ; first = false {
		page := rep.Table.List(&query)
		if err := ctx.Err(); err != nil {
			return &client.GetLocksResult{}, ErrorOf(op, failure.EndedBy(err, failure.OutcomeNotProposed), err)
		}
		for i := range page.Locks {
			result.Locks = append(result.Locks, infoOf(&page.Locks[i], rep))
		}
		if first {
			result.TotalMatching = int32(min(page.Total, 1<<31-1))
		}
		result.HasMore = page.More
		if req.Limit > 0 || !page.More || len(page.Locks) == 0 {
			return result, nil
		}
		query.StartAfter, query.Offset, query.Uncounted = page.Locks[len(page.Locks)-1].ID, 0, true
	}
}

func filterOf(f *client.LockFilter, rep *replica.Reply) fsm.Filter {
	if f == nil {
		return fsm.Filter{}
	}
	filter := fsm.Filter{
		ID: f.LockIDPattern, Owner: f.OwnerIDPattern,
		OnlyHeld: f.OnlyHeld, OnlyContested: f.OnlyContested, Metadata: command.MetadataOf(f.MetadataFilter),
	}
	if f.ExpiresBefore != nil {
		filter.Before, filter.HasBefore = clusterTime(rep, *f.ExpiresBefore), true
	}
	if f.ExpiresAfter != nil {
		filter.After, filter.HasAfter = clusterTime(rep, *f.ExpiresAfter), true
	}
	return filter
}

// clusterTime is the cluster time of a local instant, the inverse of instant.
func clusterTime(rep *replica.Reply, t time.Time) command.Time {
	ahead := t.Sub(rep.At)
	if ahead >= 0 {
		return rep.Now.Plus(command.Span(ahead))
	}
	return max(0, rep.Now+command.Time(max(ahead, -longest)))
}

// The failures of calls that do not reach the member.
var (
	clientClosed = failure.New(pb.ErrorCode_UNAVAILABLE, failure.OutcomeNotProposed, "the client is closed")
	nilRequest   = failure.New(pb.ErrorCode_INVALID_ARGUMENT, failure.OutcomeNotProposed, "request is nil")
)

// closedMeanwhile is the failure of a call that Close has ended.
var closedMeanwhile = failure.New(pb.ErrorCode_UNAVAILABLE, failure.OutcomeUnknown, "the client was closed during the call")

// longest bounds durations that are computed, far below an overflow.
const longest = 10 * 365 * 24 * time.Hour
