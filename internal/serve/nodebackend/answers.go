package nodebackend

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// What the loop replies, in the types of package client. A refused call returns
// its result, with Error set, and a *client.ClientError.

// ErrorOf is the error of a failure; cause is the error of the call's context, if that ended it.
func ErrorOf(op string, f *failure.Failure, cause error) error {
	return publicErrors.Of(op, f.CausedBy(cause))
}

var publicErrors = failure.API[*client.ClientError, *client.ValidationError]{
	NewError: client.NewClientError, NewInvalid: client.NewValidationError, FromCode: client.ErrorFromCode,
	Closed: client.ErrClientClosed, Unknown: client.ErrOutcomeUnknown, Overloaded: client.ErrOverloaded,
}

// refuse returns the detail for the result of a call, and its error. Both are nil without a failure.
func refuse(op retry.Op, f *failure.Failure) (*client.ErrorDetail, error) {
	if f == nil {
		return nil, nil
	}
	err := publicErrors.Of(string(op), f)
	return &client.ErrorDetail{Code: err.Code, Message: err.Err.Error(), Details: err.Details}, err
}

// refusalIn is the table's refusal in a reply, with its details.
func refusalIn(rep *replica.Reply, cmd *command.Command, limits *replica.Limits) *failure.Failure {
	res := &rep.Result
	f := &failure.Failure{Code: res.Code, Final: true, Details: map[string]string{}}
	version := strconv.FormatInt(res.Lock.Version, 10)
	switch res.Code {
	case pb.ErrorCode_LOCK_HELD:
		f.Details["owner_id"] = res.Lock.Owner
		f.Details["version"] = version
		f.Details["retry_after_ms"] = strconv.FormatInt(adviceFor(&res.Lock, rep).InitialBackoff.Milliseconds(), 10)
	case pb.ErrorCode_NOT_LOCK_OWNER, pb.ErrorCode_VERSION_MISMATCH:
		if res.Lock.Owner != input.TakeoverOwner { // its token would look like that of a second holder
			f.Details["version"] = version
		}
	case pb.ErrorCode_LOCK_NOT_HELD:
		if fsm.IsRecovered(&res.Lock) { // its token may not be the last
			f.Details[failure.DetailRecovered] = "true"
		} else {
			f.Details["last_version"] = version
		}
	case pb.ErrorCode_WAIT_QUEUE_FULL:
		f.Reason = fmt.Sprintf("the limit is %d waiters for one lock (Limits.LockWaiters, --max-lock-waiters)", res.Limit)
		f.Details["depth"] = strconv.Itoa(int(res.Lock.Waiters))
		f.Details["limit"] = strconv.FormatInt(res.Limit, 10)
	case pb.ErrorCode_TIMEOUT:
		f.Outcome = failure.OutcomeNotAcquired
		if res.Lock.Held() {
			f.Details["owner_id"], f.Details["version"] = res.Lock.Owner, version
		}
	case pb.ErrorCode_NOT_WAITING:
		if cmd.Kind == command.Cancel && !res.ShowsCancelled(cmd) { // a retry could not tell that from its own success
			f.Details["owner_id"] = cmd.Client
		}
	case pb.ErrorCode_RATE_LIMITED:
		f.Message = "no room for another lock or waiter"
		if res.Position == command.TableFull {
			f.Cause = fmt.Errorf("%w: the limit is %d %s", callctx.ErrTableFull, res.Limit, nameOfLimit(res.Limit, limits))
		}
		f.Outcome = failure.OutcomeNotAcquired
		f.Details["limit"] = strconv.FormatInt(res.Limit, 10)
	}
	return f
}

// nameOfLimit says what a limit of the table counts, and what sets it. The table tells only the value.
func nameOfLimit(value int64, limits *replica.Limits) string {
	var names []string
	if value == int64(limits.Locks) {
		names = append(names, "locks (Limits.Locks, --max-locks)")
	}
	if value == int64(limits.Waiters) {
		names = append(names, "waiters (Limits.Waiters, --max-waiters or --memory)")
	}
	if value == limits.Bytes {
		names = append(names, "bytes (Limits.Bytes, --max-table-bytes or --memory)")
	}
	return cmp.Or(strings.Join(names, " or "), "in the leader's Limits, which differ from this member's")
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
			NoStandby:  !w.Standby && fsm.ExpectsStandbys(l.Metadata),
			Caller:     w.Caller,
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
			input.Pattern("lock_id_pattern", f.LockIDPattern), input.Pattern("owner_id_pattern", f.OwnerIDPattern),
			input.Wanted(len(f.Wanted), req.Wait))
	}
	return failure.Faulty(pb.ErrorCode_INVALID_ARGUMENT, cmp.Or(fault, input.Changes(req.After, req.Wait, beyondNames(req.Filter))))
}

func filterOf(f *client.LockFilter, rep *replica.Reply) fsm.Filter {
	if f == nil {
		return fsm.Filter{}
	}
	filter := fsm.Filter{
		ID: f.LockIDPattern, Owner: f.OwnerIDPattern,
		OnlyHeld: f.OnlyHeld, OnlyContested: f.OnlyContested, Metadata: command.MetadataOf(f.MetadataFilter),
	}
	if len(f.Wanted) > 0 {
		filter.OnlyContested, filter.Tokens = true, slices.Clone(f.Wanted)
		slices.Sort(filter.Tokens)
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

// longest bounds durations that are computed, far below an overflow.
const longest = 10 * 365 * 24 * time.Hour
