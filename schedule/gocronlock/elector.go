package gocronlock

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/clientenv"
)

const (
	// firstElection is how long after its first use an Elector may hold ticks back.
	firstElection = 10 * time.Second
	pollInterval  = 50 * time.Millisecond
)

// ErrNotLeader is returned by IsLeader while this instance is not the leader. gocron then skips the tick.
var ErrNotLeader = errors.New("this instance does not lead")

// Elector is a gocron.Elector that lets one scheduler run all jobs. Pass new(Elector) to
// gocron.WithDistributedElector, and call Run in a goroutine.
// If the leader dies, all ticks are skipped until its lock expires, or its restart releases that: see client.Lead.
type Elector struct {
	hold      atomic.Pointer[context.Context] // of the last time that this instance has led
	candidate atomic.Pointer[candidate]       // nil until Run is called
	waitUntil atomic.Pointer[time.Time]       // nil until the first use
	decided   atomic.Bool                     // the first election has an outcome, or Run has returned
}

// Run competes for the named lock until ctx ends. It takes the options of client.Lead, and returns
// its errors. It also logs an error that ends it early.
//
// Shut the scheduler down before you cancel ctx. Otherwise the next leader may start jobs while
// this instance still runs them.
func (e *Elector) Run(ctx context.Context, c client.RaftLockClient, name string, opts ...client.HoldOption) error {
	defer e.decided.Store(true)
	if c == nil {
		return errNilClient
	}
	ctx, log := clientenv.WithLog(ctx, c)
	own := &candidate{RaftLockClient: c, ctx: ctx, lock: strings.Clone(name), log: log}
	e.startWait()
	e.candidate.Store(own)
	err := client.Lead(ctx, own, name, func(held context.Context, _ int64) error {
		e.hold.Store(&held)
		e.decided.Store(true)
		<-held.Done()
		return ctx.Err()
	}, opts...)
	if err != nil && ctx.Err() == nil {
		log.Logger().Error("gocron elector stopped: this instance runs no jobs until you fix the error and restart it", "lock", name, "error", err)
	}
	return err
}

// IsLeader implements gocron.Elector. It returns nil if this instance is the leader, and ErrNotLeader otherwise.
//
// gocron asks only once for each tick. So in the first 10 s after the first call of Run or IsLeader,
// IsLeader waits until some instance has won the election. After that, it neither blocks nor calls the cluster.
func (e *Elector) IsLeader(ctx context.Context) error {
	if until := e.startWait(); time.Now().Before(until) {
		e.awaitElection(ctx, until)
	}
	if held := e.hold.Load(); held == nil || (*held).Err() != nil {
		return ErrNotLeader
	}
	return nil
}

// startWait returns when the wait for the first election ends.
func (e *Elector) startWait() time.Time {
	e.waitUntil.CompareAndSwap(nil, new(time.Now().Add(firstElection)))
	return *e.waitUntil.Load()
}

// awaitElection also returns when another instance has won. If it waited on, and became that
// instance's successor, it would run the tick again.
func (e *Elector) awaitElection(tick context.Context, until time.Time) {
	ctx, cancel := context.WithDeadline(tick, until)
	defer cancel()
	for !e.decided.Load() && ctx.Err() == nil {
		if own := e.candidate.Load(); own != nil && own.hasLost(ctx) {
			e.decided.Store(true)
			return
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
		}
	}
	if own := e.candidate.Load(); own != nil && !e.decided.Load() && tick.Err() == nil {
		own.log.WarnOfOutage(tick, "gocron tick skipped: no leader is known yet; check the cluster", "lock", own.lock)
	}
}

// candidate is the client of one Run. It notes the ClientID that client.Lead has chosen.
type candidate struct {
	client.RaftLockClient
	ctx      context.Context // of Run; its values may be credentials
	lock     string
	log      *clientenv.Log
	clientID atomic.Pointer[string]
}

func (c *candidate) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	c.clientID.Store(new(req.ClientID))
	return c.RaftLockClient.Acquire(ctx, req)
}

// hasLost reports whether the cluster names another holder. A policy puts an identity before the ClientID.
func (c *candidate) hasLost(wait context.Context) bool {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	defer context.AfterFunc(wait, cancel)()
	info, err := c.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: c.lock})
	id := c.clientID.Load()
	return err == nil && info != nil && info.OwnerID != "" && id != nil && info.OwnerID != *id && !strings.HasSuffix(info.OwnerID, "::"+*id)
}
