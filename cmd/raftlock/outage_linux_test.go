package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// A set has its first lock and waits for the second. The first expires in an outage. No command
// has run under it, so --wait goes on.
func TestWaitForASetOutlastsAnOutage(t *testing.T) {
	long := testsize.Raced(10*time.Minute, time.Hour)
	for name, c := range map[string]struct {
		wait, outage, takes time.Duration
		failure             error
		code                int
	}{
		"the cluster comes back": {time.Hour, 2 * time.Minute, 5 * time.Minute, client.ErrUnavailable, exitDone},
		"it stays away":          {long, 2 * long, long, client.ErrUnavailable, exitNoCluster},
		"the lock stays held":    {4 * time.Minute, 2 * time.Minute, 4 * time.Minute, client.ErrUnavailable, exitNotAcquired},
		"without --wait":         {0, 2 * time.Minute, time.Minute, client.ErrUnavailable, exitLost},
		"the lock is forced":     {time.Hour, 2 * time.Minute, time.Minute, client.ErrNotLockOwner, exitLost},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, begun := &locking{name: "a", and: []string{"b"}, ttl: time.Minute, wait: c.wait}, time.Now()
				locks := &awaySet{begun: begun, back: begun.Add(c.outage), free: begun.Add(5 * time.Minute), failure: c.failure}
				s := &invocation{cmd: lockCommand(), witness: newWitness(locks, l.ttl, l.names()...)}
				s.cmd.SetContext(t.Context())
				err := l.acquire(s, func(ctx context.Context) error {
					held, err := client.Hold(ctx, s.witness, l.name, l.options()...)
					if err == nil {
						_ = held.Release(ctx)
					}
					return err
				})
				code, took := report(t.Context(), err, "raftlock lock", true, io.Discard), time.Since(begun)
				if code != c.code || took > c.takes {
					t.Errorf("exit code %d after %v, want %d within %v: %v", code, took, c.code, c.takes, err)
				}
			})
		})
	}
}

// After ^Z and fg, a set can notice its loss before the thread that handles SIGCONT has run.
func TestSIGCONTThatIsHeardAfterTheLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &locking{name: "a", ttl: time.Minute}
		s := &invocation{cmd: lockCommand(), witness: newWitness(nil, l.ttl, l.name), resumed: make(chan os.Signal, 1)}
		s.cmd.SetContext(t.Context())
		time.AfterFunc(100*time.Millisecond, func() { s.resumed <- unix.SIGCONT })
		waits := 0
		err := l.acquire(s, func(context.Context) error {
			waits++
			return client.ErrLockLost
		})
		if code := report(t.Context(), err, "raftlock lock", true, io.Discard); waits != 2 || code != exitLost {
			t.Errorf("exit code %d after %d waits, want %d after 2: %v", code, waits, exitLost, err)
		}
	})
}

// awaySet is a client that fails between begun and back. Another holds the lock b until free.
type awaySet struct {
	late
	begun, back, free time.Time
	failure           error
}

func (a *awaySet) away() error {
	if now := time.Now(); now.After(a.begun) && now.Before(a.back) {
		return a.failure
	}
	return nil
}

func (a *awaySet) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if err := a.away(); err != nil {
		return nil, err
	}
	if req.LockID == "b" {
		select {
		case <-time.After(time.Until(a.free)):
		case <-ctx.Done():
			return nil, client.ErrTimeout
		}
	}
	return &client.AcquireResult{Acquired: true, Lock: &client.Lock{Version: 1, ExpiresAt: time.Now().Add(req.TTL)}}, nil
}

func (a *awaySet) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	if err := a.away(); err != nil {
		return nil, err
	}
	return a.late.Renew(ctx, req)
}

func (a *awaySet) GetLockInfo(_ context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	if req.LockID == "b" && time.Now().Before(a.free) {
		return &client.LockInfo{OwnerID: "another"}, a.away()
	}
	return &client.LockInfo{}, a.away()
}

// The cluster was silent for all of --wait, and answers again just after it. Scripts skip
// their job at 75, so that code needs another holder.
func TestOutageThatEndsJustAfterTheWait(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	f.occupy("theirs")
	own, err := client.Hold(t.Context(), f.client(), "own", client.WithClientID("me")) // as a grant whose answer was lost
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = own.Release(t.Context()) }()
	for names, want := range map[string]int{"free": exitNoCluster, "own": exitNoCluster, "theirs": exitNotAcquired, "free theirs": exitNotAcquired} {
		list := strings.Fields(names)
		l := &locking{name: list[0], and: list[1:], wait: time.Second, clientID: "me"}
		err := l.notAcquired(t.Context(), f.client(), client.ErrTimeout)
		if code := report(t.Context(), err, "raftlock lock", true, io.Discard); code != want {
			t.Errorf("%s: exit code %d: %v", names, code, err)
		}
	}
}

// The same for a share. Other holders explain the wait only if they leave no room.
func TestOutageDuringTheWaitForAShare(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	f.occupy("alone")
	for name, share := range map[string]client.HoldOption{"readers": client.Shared(), "queue": client.Shared(), "pool": client.Permits(2, 3)} {
		held, err := client.Hold(t.Context(), f.client(), name, share)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = held.Release(t.Context()) }()
	}
	f.raftlock("lock", "queue", "--", "true").start()
	eventually(t, "a writer waits", func() bool { return f.waiters("queue") == 1 })
	for _, c := range []struct {
		name          string
		weight, limit int32
		want          int
	}{
		{"readers", 1, client.Unlimited, exitNoCluster},
		{"pool", 1, 3, exitNoCluster},
		{"pool", 2, 5, exitNotAcquired},
		{"alone", 1, client.Unlimited, exitNotAcquired},
		{"queue", 1, client.Unlimited, exitNotAcquired},
	} {
		l := &locking{name: c.name, wait: time.Second, share: sharing{weight: c.weight, limit: c.limit}}
		err := l.notAcquired(t.Context(), f.client(), client.ErrTimeout)
		if code := report(t.Context(), err, "raftlock lock", true, io.Discard); code != c.want {
			t.Errorf("%+v: exit code %d: %v", c, code, err)
		}
	}
}

// With a policy, a member shows the caller's identity before a ClientID that contains "::".
func TestOwnGrantWithAnIdentityIsNoOtherHolder(t *testing.T) {
	l := &locking{name: "a", wait: time.Second, clientID: "web::1"}
	err := l.notAcquired(t.Context(), showing{owner: "billing::web::1"}, client.ErrTimeout)
	if code := report(t.Context(), err, "raftlock lock", true, io.Discard); code != exitNoCluster {
		t.Errorf("exit code %d: %v", code, err)
	}
}

// showing is a client that shows one owner for each lock.
type showing struct {
	client.Client
	owner string
}

func (s showing) GetLockInfo(context.Context, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	return &client.LockInfo{OwnerID: s.owner}, nil
}

// A healthy cluster gives 69, too: if --wait is very short, or raftlock was stopped beyond it.
func TestHelpSaysThatALateAnswerGives69(t *testing.T) {
	l := &locking{name: "a", wait: time.Millisecond}
	err := l.notAcquired(t.Context(), showing{}, client.ErrTimeout)
	code := report(t.Context(), err, "raftlock lock", true, io.Discard)
	if code != exitNoCluster || !strings.Contains(lockCommand().Long, "no answer came within --wait") {
		t.Errorf("the help lacks the exit code %d for: %v", code, err)
	}
}

// A waiter is stopped, as by ^Z. Its grant comes, and expires. After fg, it must wait again.
func TestGrantThatExpiresDuringAStop(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	f.occupy("a")
	f.occupy("b")
	programs := map[string]*program{}
	for name, line := range map[string]string{"a": "lock a", "b": "once b --every 1h"} {
		p := f.raftlock(strings.Fields(line + " --ttl 1s -- true")...).start()
		eventually(t, "it waits", func() bool { return f.waiters(name) == 1 })
		send(t, p.Process.Pid, unix.SIGSTOP)
		eventually(t, "it is stopped", func() bool {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
			return strings.Contains(string(status), "(stopped)")
		})
		owner, token := f.holder(name)
		_, err := f.client().Release(t.Context(), &client.ReleaseRequest{LockID: name, ClientID: owner, Version: token})
		noError(t, err)
		programs[name] = p
	}
	for name, p := range programs {
		eventually(t, "its grant has expired", func() bool { return f.owner(name) == "" })
		f.occupy(name)
		send(t, p.Process.Pid, unix.SIGCONT)
		eventually(t, "it waits again, or has ended", func() bool { return f.waiters(name) == 1 || p.ended() })
		if p.ended() {
			t.Errorf("%v: exit code %d: %s", p.Args[1:], p.end(), &p.err)
		}
	}
}
