package replica

import (
	"cmp"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// Limits bound what callers may ask. raftlock.Limits explains the fields.
type Limits struct {
	MinTTL      time.Duration
	MaxTTL      time.Duration
	DefaultTTL  time.Duration
	DefaultWait time.Duration
	MaxWait     time.Duration

	LockWaiters int
	Locks       int
	Waiters     int
	Bytes       int64
	Pending     int

	LeaderTTL time.Duration
}

// CheckInput says what is wrong with a command as a caller made it, or nil: what no
// configuration moves. The member that takes the call checks it, before anything is sent
// to the leader.
func CheckInput(c *command.Command) *failure.Failure {
	fault := cmp.Or(input.ID("lock_id", c.Lock), input.ID("client_id", c.Client), input.Request(c.Request))
	if c.Kind == command.Acquire || c.Kind == command.Enqueue {
		fault = cmp.Or(fault, input.Priority(c.Priority))
		if fault == nil && c.Lock == fsm.PauseLock {
			fault = &input.Fault{Field: "lock_id", Value: c.Lock, Why: "is reserved for raftlock recover"}
		}
	}
	fault = cmp.Or(fault, input.Entries(len(c.Metadata)), input.Share(c.Share.Weight, c.Share.Limit, c.Request))
	for i := 0; i < len(c.Metadata) && fault == nil; i++ {
		fault = input.Entry(c.Metadata[i].Key, c.Metadata[i].Value)
	}
	return failure.Faulty(pb.ErrorCode_INVALID_ARGUMENT, fault)
}

// Check says what is wrong with a command by the limits of this member's
// configuration, or nil. Only the leader's count.
func (l *Limits) Check(c *command.Command) *failure.Failure {
	switch {
	case c.Kind == command.Renew:
		return l.checkTTL("new_ttl", c.TTL)
	case c.Kind == command.Enqueue:
		return l.checkWait("timeout", c.Timeout)
	case c.Kind != command.Acquire:
		return nil
	}
	if c.TTL != 0 {
		if f := l.checkTTL("ttl", c.TTL); f != nil {
			return f
		}
	}
	if c.Wait {
		return l.checkWait("wait_timeout", c.Timeout)
	}
	return nil
}

// resolve fills in the defaults. The leader does it before it proposes.
func (l *Limits) resolve(c *command.Command) {
	if (c.Kind == command.Acquire || c.Kind == command.Enqueue) && c.TTL == 0 {
		c.TTL = command.Span(l.DefaultTTL)
	}
	if (c.Kind == command.Acquire && c.Wait || c.Kind == command.Enqueue) && c.Timeout == 0 {
		c.Timeout = command.Span(l.DefaultWait)
	}
}

// bounds are the limits that the table enforces.
func (l *Limits) bounds() command.Bounds {
	return command.Bounds{LockWaiters: int64(l.LockWaiters), Locks: int64(l.Locks), Waiters: int64(l.Waiters), Bytes: l.Bytes}
}

// isBound reports whether a limit of the whole table has this value.
func (l *Limits) isBound(value int64) bool {
	return value == int64(l.Locks) || value == int64(l.Waiters) || value == l.Bytes
}

func (l *Limits) checkTTL(field string, ttl command.Span) *failure.Failure {
	return checkSpan(pb.ErrorCode_INVALID_TTL, field, ttl, l.MinTTL, l.MaxTTL)
}

func (l *Limits) checkWait(field string, wait command.Span) *failure.Failure {
	return checkSpan(pb.ErrorCode_INVALID_ARGUMENT, field, wait, 0, l.MaxWait)
}

func checkSpan(code pb.ErrorCode, field string, got command.Span, low, high time.Duration) *failure.Failure {
	if d := time.Duration(got); d < low || d > high {
		return failure.Faulty(code, input.OutOfRange(field, d.String(), low.String(), high.String()))
	}
	return nil
}
