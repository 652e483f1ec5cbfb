package grpcclient_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
)

// What a call does that has little time, and a leader that hangs while its
// connection stands.

// hanging is a fleet of a leader that answers one call and then hangs, and of a
// member that answers all; the client has heard who leads.
func hanging(t *testing.T, retries int) (c *remote, leader, other *fakeMember) {
	f := newFleet(t)
	leader, other = f.member(n1, nil), f.member(n2, nil)
	leader.leader, other.leader = n1, n1 // either may get the first call
	c = f.client(fewRetries(retries), n1, n2)
	if _, err := c.Acquire(t.Context(), acquireReq()); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	leader.script = func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return c, leader, other
}

func renewWithin(t *testing.T, c *remote, d time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	_, err := c.Renew(ctx, &RenewRequest{LockID: "l", ClientID: "me", Version: 7, NewTTL: time.Second})
	return err
}

func TestAShortCallLeavesAHungLeader(t *testing.T) {
	for _, d := range []time.Duration{50 * time.Millisecond, 300 * time.Millisecond, time.Second, 3 * time.Second} {
		t.Run(d.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, leader, other := hanging(t, 3)
				for range 2 {
					if err := renewWithin(t, c, d); err != nil {
						t.Error(err)
					}
				}
				if l, o := len(leader.heardOf("Renew")), len(other.heardOf("Renew")); l != 1 || o != 2 {
					t.Errorf("the leader that hangs was asked %d times, the other one %d times", l, o)
				}
			})
		})
	}
}

// Without repeats the one attempt has all the time, and the next call goes
// elsewhere.
func TestAShortCallSuspectsAHungLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, _ := hanging(t, 0)
		if err := renewWithin(t, c, 300*time.Millisecond); !is(err, ErrTimeout) {
			t.Errorf("the first ended with %v", err)
		}
		if err := renewWithin(t, c, 300*time.Millisecond); err != nil {
			t.Errorf("the second ended with %v", err)
		}
		if n := len(leader.heardOf("Renew")); n != 1 {
			t.Errorf("the leader that hangs was asked %d times", n)
		}
	})
}

// No wait is long enough for a ping. One that runs out must not end the suspicion of its member.
func TestShortWaitsLeaveAHungLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _ := hanging(t, 3)
		work := func(context.Context, int64) error { return nil }
		if err := Do(t.Context(), c, "l", work, WithWait(time.Second)); !is(err, ErrTimeout) {
			t.Errorf("the first ended with %v", err)
		}
		if err := Do(t.Context(), c, "l", work, WithWait(time.Second)); err != nil {
			t.Errorf("the second ended with %v", err)
		}
	})
}

// gRPC's pauses between connects grow. A client without retries must shorten them, too.
func TestHoldWithoutRetriesOutlastsAnOutage(t *testing.T) {
	for range 3 { // the pauses are random
		synctest.Test(t, func(t *testing.T) {
			const ttl = 10 * time.Second
			f := newFleet(t)
			m := f.member(n1, nil)
			err := Do(t.Context(), f.client(fewRetries(0), n1), "l", func(context.Context, int64) error {
				time.Sleep(grantedTTL + ttl/3 - time.Millisecond) // just before a renewal
				m.stop()
				time.Sleep(ttl * 48 / 100)
				f.member(n1, nil)
				time.Sleep(ttl)
				return nil
			}, WithTTL(ttl))
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// A call that is too short for any member makes all of them suspect. A leader that was found
// silent must still come last.
func TestAVeryShortCallDoesNotBringBackASilentLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const write = 10 * time.Millisecond
		f, stop := newFleet(t), make(chan struct{})
		for _, address := range []string{n1, n2, n3} {
			f.member(address, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
				time.Sleep(write)
				return yes(ctx, method, req)
			}).leader = n1
		}
		c := f.client(silencing(f, stop, n1), n1, n2, n3)
		work := func(context.Context, int64) error { return nil }
		for i := range 2 { // the first hears who leads, the second finds it silent
			if err := Do(t.Context(), c, "l", work); err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				synctest.Wait() // all are connected
				close(stop)
			}
		}
		if err := renewWithin(t, c, write-time.Millisecond); !is(err, ErrTimeout) {
			t.Errorf("the short call ended with %v", err)
		}
		if err := Do(t.Context(), c, "l", work, WithWait(time.Second)); err != nil {
			t.Error(err)
		}
	})
}

// Without retries, a call ends at the first member that keeps it. If all members are suspect,
// they must take turns, or each renewal goes to the leader that hangs.
func TestHoldWithoutRetriesLeavesAHungLeaderAmongSuspects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl, write = 3 * time.Second, 10 * time.Millisecond
		f, stop := newFleet(t), make(chan struct{})
		for _, address := range []string{n1, n2, n3} {
			f.member(address, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
				time.Sleep(write)
				return grantsAsAsked(ctx, method, req)
			}).leader = n1
		}
		c := f.client(func(cfg *Config) {
			silencing(f, stop, n1)(cfg)
			fewRetries(0)(cfg)
		}, n1, n2, n3)
		err := Do(t.Context(), c, "l", func(context.Context, int64) error {
			for range 3 { // one for each member
				if err := renewWithin(t, c, write/2); !is(err, ErrTimeout) {
					t.Errorf("a short call ended with %v", err)
				}
			}
			close(stop)
			time.Sleep(2 * ttl)
			return nil
		}, WithTTL(ttl), NoWait())
		if err != nil {
			t.Error(err)
		}
	})
}
