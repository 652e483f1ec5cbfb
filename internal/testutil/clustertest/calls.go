package clustertest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

// Limit bounds a call in the time of the test.
func Limit(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// Yield lets other goroutines run for a while, so that what the caller does
// next falls at another instant of what they do.
func Yield(n int) {
	for range n {
		runtime.Gosched()
	}
}

// NoRetries is a policy under which every error comes through.
func NoRetries() client.RetryPolicy {
	policy := client.DefaultRetryPolicy()
	policy.MaxRetries = 0
	return policy
}

// Take acquires a lock, which must succeed.
func Take(t *testing.T, cl client.RaftLockClient, req *client.AcquireRequest) *client.Lock {
	t.Helper()
	res, err := cl.Acquire(t.Context(), req)
	if err != nil {
		t.Fatalf("acquire %s for %s: %v", req.LockID, req.ClientID, err)
	}
	if !res.Acquired || res.Lock == nil || res.Error != nil {
		t.Fatalf("acquire %s for %s: no error, yet %+v", req.LockID, req.ClientID, res)
	}
	return res.Lock
}

// Hold takes a lock for a long time.
func Hold(t *testing.T, cl client.RaftLockClient, lock, owner string) *client.Lock {
	t.Helper()
	return Take(t, cl, &client.AcquireRequest{LockID: lock, ClientID: owner, TTL: LongTTL})
}

// Give releases a grant, which must succeed.
func Give(t *testing.T, cl client.RaftLockClient, l *client.Lock) *client.ReleaseResult {
	t.Helper()
	res, err := cl.Release(t.Context(), ReleaseOf(l))
	if err != nil || !res.Released || res.Error != nil {
		t.Fatalf("release %s of %s: %+v, %v", l.LockID, l.OwnerID, res, err)
	}
	return res
}

// ReleaseOf is the request that releases a grant.
func ReleaseOf(l *client.Lock) *client.ReleaseRequest {
	return &client.ReleaseRequest{LockID: l.LockID, ClientID: l.OwnerID, Version: l.Version}
}

// Look reads a lock with its queue, which must succeed.
func Look(t *testing.T, cl client.RaftLockClient, lock string) *client.LockInfo {
	t.Helper()
	info, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: lock, IncludeWaiters: true})
	if err != nil {
		t.Fatalf("look at %s: %v", lock, err)
	}
	return info
}

// QueueOf is the clients in a lock's queue, in its order.
func QueueOf(t *testing.T, cl client.RaftLockClient, lock string) (ids []string) {
	t.Helper()
	info := Look(t, cl, lock)
	if int(info.WaiterCount) != len(info.WaitersInfo) {
		t.Errorf("%s has %d waiters, and lists %d", lock, info.WaiterCount, len(info.WaitersInfo))
	}
	for i, w := range info.WaitersInfo {
		if int(w.Position) != i {
			t.Errorf("waiter %s stands at %d and says %d", w.ClientID, i, w.Position)
		}
		ids = append(ids, w.ClientID)
	}
	return ids
}

// Outcome is how a call that runs beside the test has ended.
type Outcome struct {
	Res *client.AcquireResult
	Err error
	At  time.Time
}

// Waiting starts an Acquire beside the test and returns when it stands in the
// queue, or is answered. It must be called in a bubble.
func Waiting(ctx context.Context, cl client.RaftLockClient, req client.AcquireRequest) <-chan Outcome {
	done := make(chan Outcome, 1)
	req.Wait = true
	if req.WaitTimeout == 0 {
		req.WaitTimeout = time.Hour
	}
	go func() {
		res, err := cl.Acquire(ctx, &req)
		done <- Outcome{res, err, time.Now()}
	}()
	synctest.Wait()
	return done
}

// Ended waits at most limit for a call started with Waiting; a limit of 0 is as
// long as a follower may take to learn what is committed.
func Ended(t *testing.T, done <-chan Outcome, limit time.Duration) Outcome {
	t.Helper()
	synctest.Wait()
	select {
	case o := <-done:
		return o
	default:
	}
	select {
	case o := <-done:
		return o
	case <-time.After(max(limit, Late)):
		t.Fatalf("the call has not ended within %v", limit)
		return Outcome{}
	}
}

// Granted is Ended for a call that must have got the lock.
func Granted(t *testing.T, done <-chan Outcome, limit time.Duration) *client.Lock {
	t.Helper()
	o := Ended(t, done, limit)
	if o.Err != nil || !o.Res.Acquired {
		t.Fatalf("the call that waited: %+v, %v, %+v", o.Res, o.Err, o.Res.Error)
	}
	return o.Res.Lock
}

// StillWaits fails the test if a call started with Waiting has ended.
func StillWaits(t *testing.T, done <-chan Outcome) {
	t.Helper()
	synctest.Wait()
	select {
	case o := <-done:
		t.Fatalf("the call has ended: %+v, %v", o.Res, o.Err)
	default:
	}
}

// WantError checks a refusal: the sentinel, the code, and some of the details.
func WantError(t *testing.T, err error, is error, code pb.ErrorCode, details ...string) *client.ClientError {
	t.Helper()
	if !errors.Is(err, is) {
		t.Fatalf("the error is %v, want one around %q", err, is)
	}
	var ce *client.ClientError
	if !errors.As(err, &ce) {
		t.Fatalf("the error is a %T: %v", err, err)
	}
	if ce.Code != code {
		t.Errorf("the code is %v, want %v: %v", ce.Code, code, err)
	}
	for i := 0; i+1 < len(details); i += 2 {
		if got, ok := ce.Details[details[i]]; !ok || got != details[i+1] {
			t.Errorf("detail %s is %q, want %q: %v", details[i], got, details[i+1], err)
		}
	}
	return ce
}

// WantDetail checks that a result's ErrorDetail says what its error says.
func WantDetail(t *testing.T, detail *client.ErrorDetail, err error) {
	t.Helper()
	var ce *client.ClientError
	if !errors.As(err, &ce) {
		t.Fatalf("the error is a %T: %v", err, err)
	}
	if detail == nil {
		t.Fatalf("the result has no Error beside %v", err)
	}
	if detail.Code != ce.Code || fmt.Sprint(detail.Details) != fmt.Sprint(ce.Details) || detail.Message == "" {
		t.Errorf("the result's Error is %+v beside %v", detail, err)
	}
}

// Within checks that a duration is between low and high.
func Within(t *testing.T, what string, got, low, high time.Duration) {
	t.Helper()
	if got < low || got > high {
		t.Errorf("%s is %v, want %v to %v", what, got, low, high)
	}
}
