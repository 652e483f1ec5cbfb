package blackbox_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

// A refusal that is held back must reach its caller before the attempt times out.
func TestSlowedRefusalDoesNotBecomeATimeout(t *testing.T) {
	const short = 400 * time.Millisecond
	one, two := []string{"192.0.2.1:1"}, []string{"192.0.2.1:1", "192.0.2.2:1"}
	for name, tc := range map[string]struct {
		lock      string
		prompt    int
		want      error
		endpoints []string
		timeout   time.Duration // of the client
		deadline  time.Duration // of the call
	}{
		"policy, deadline":       {"forbidden", 100, client.ErrPermissionDenied, one, 0, short},
		"policy, RequestTimeout": {"forbidden", 100, client.ErrPermissionDenied, one, short, 0},
		"policy, short wait":     {"awaited", 100, client.ErrPermissionDenied, one, short, 0},
		"table, RequestTimeout":  {"held", 1000, client.ErrLockHeld, one, short, 0},
		"table, both":            {"held", 1000, client.ErrLockHeld, one, short, time.Minute},
		"table, two members":     {"held", 1000, client.ErrLockHeld, two, 0, short},
	} {
		t.Run(name, func(t *testing.T) {
			withPort(t, func(t *testing.T, p *port) {
				p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
					return access.Rights{Identity: "ada", Lock: []string{"cycle", "held"}}, nil
				}, nil)
				p.serve(true)
				c, err := client.Dial(client.Config{Endpoints: tc.endpoints, DialOptions: p.options(), Stream: client.StreamOn, RequestTimeout: tc.timeout})
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				ctx, other := t.Context(), p.dial(client.StreamOn)
				p.cycle(ctx, c)
				if _, err := other.Acquire(ctx, &client.AcquireRequest{LockID: "held", ClientID: "other"}); err != nil {
					t.Fatal(err)
				}
				try := &client.AcquireRequest{LockID: tc.lock, ClientID: "me", Wait: tc.lock == "awaited", WaitTimeout: short}
				for range tc.prompt {
					if _, err := c.Acquire(ctx, try); !errors.Is(err, tc.want) {
						t.Fatalf("the error is %v", err)
					}
				}
				p.cycle(ctx, other)
				if tc.deadline > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, tc.deadline)
					defer cancel()
				}
				p.delay.Store(int64(time.Millisecond))
				begun, unary := time.Now(), p.unary.Load()
				_, err = c.Acquire(ctx, try)
				p.delay.Store(0)
				if took := time.Since(begun); !errors.Is(err, tc.want) || took < short/4 || p.unary.Load() != unary {
					t.Errorf("after %v and %d repeats, the error is %v", took, p.unary.Load()-unary, err)
				}
			})
		})
	}
}

// The first refusal tells a holder that it has lost its lock, so it must never come late.
func TestOnlyRepeatedRefusalsOfAGrantAreSlowedDown(t *testing.T) {
	for name, tc := range map[string]struct {
		release bool
		unary   bool
		grants  int
		want    time.Duration
	}{
		"renewals of one grant":   {grants: 1, want: time.Second},
		"releases of one grant":   {release: true, grants: 1, want: time.Second},
		"renewals of many grants": {grants: 1100},

		"unary renewals of one grant":   {unary: true, grants: 1, want: time.Second},
		"unary releases of one grant":   {unary: true, release: true, grants: 1, want: time.Second},
		"unary renewals of many grants": {unary: true, grants: 1100},
	} {
		t.Run(name, func(t *testing.T) {
			withPort(t, func(t *testing.T, p *port) {
				ctx, spinner, other := t.Context(), p.dial(client.StreamOn), p.dial(client.StreamOn)
				if tc.unary {
					spinner = p.dial(client.StreamOff)
				}
				calls := 1100
				if tc.want == 0 { // nothing is delayed, so more calls show no other race
					calls = testsize.Raced(100, calls)
				}
				begun := time.Now()
				for i := range calls {
					if i == 10 { // the second has begun
						p.cycle(ctx, other)
					}
					var err error
					if lock := fmt.Sprint("lost-", i%tc.grants); tc.release {
						_, err = spinner.Release(ctx, &client.ReleaseRequest{LockID: lock, ClientID: "me", Version: 1})
					} else {
						_, err = spinner.Renew(ctx, &client.RenewRequest{LockID: lock, ClientID: "me", Version: 1, NewTTL: time.Minute})
					}
					if err == nil {
						t.Fatal("the call has succeeded")
					}
				}
				if took := time.Since(begun); took != tc.want {
					t.Errorf("the calls took %v, want %v", took, tc.want)
				}
			})
		})
	}
}

// A slowed unary refusal must not become a timeout, and must not delay other connections.
func TestUnaryFloodOfRenewalsSlowsOnlyItself(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		const short = 400 * time.Millisecond
		other := p.dial(client.StreamOff)
		renew := func(port int) time.Duration {
			ctx, cancel := context.WithTimeout(t.Context(), short)
			defer cancel()
			ctx, err := guard.NewGate(nil, nil).Admit(peer.NewContext(ctx, &peer.Peer{Addr: &net.TCPAddr{Port: port}}), guard.Call{})
			if err != nil {
				t.Fatal(err)
			}
			begun := time.Now()
			answer, err := p.service.Renew(ctx, &pb.RenewRequest{LockId: "lost", ClientId: "me", Version: 1, NewTtl: durationpb.New(time.Minute)})
			if err != nil || answer.GetError() == nil {
				t.Fatalf("the answer is %v, %v", answer, err)
			}
			return time.Since(begun)
		}
		for range 1001 {
			renew(1)
		}
		p.cycle(t.Context(), other)
		if got, want := [...]time.Duration{renew(2), renew(2), renew(1)}, [...]time.Duration{0, 0, short / 2}; got != want {
			t.Errorf("the refusals took %v, want %v", got, want)
		}
	})
}

// spinOnLostGrant renews a lost grant as a caller at an address. It returns how long the last renewal took.
func (p *port) spinOnLostGrant(from net.Addr, identity string, times int) (took time.Duration) {
	p.t.Helper()
	gate := guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
		return access.Rights{Identity: identity, Lock: []string{"*"}}, nil
	}, nil)
	ctx := peer.NewContext(p.t.Context(), &peer.Peer{Addr: from})
	ctx, err := gate.Admit(ctx, guard.CallOf(ctx, pb.RaftLock_Renew_FullMethodName, nil))
	if err != nil {
		p.t.Fatal(err)
	}
	for range times {
		begun := time.Now()
		answer, err := p.service.Renew(ctx, &pb.RenewRequest{LockId: "lost", ClientId: "me", Version: 1, NewTtl: durationpb.New(time.Minute)})
		if err != nil || answer.GetError() == nil {
			p.t.Fatalf("the answer is %v, %v", answer, err)
		}
		took = time.Since(begun)
	}
	return took
}

// The clients of a Unix socket have one address, and so do those behind a proxy.
func TestUnaryFloodSparesOthersAtItsAddress(t *testing.T) {
	proxy := &net.TCPAddr{Port: 1}
	for name, tc := range map[string]struct {
		flooder, holder net.Addr
		identity        string
	}{
		"another connection": {&net.UnixAddr{Name: "@"}, &net.UnixAddr{Name: "@"}, "ada"},
		"another identity":   {proxy, proxy, "bob"},
	} {
		t.Run(name, func(t *testing.T) {
			withPort(t, func(t *testing.T, p *port) {
				other := p.dial(client.StreamOff)
				p.spinOnLostGrant(tc.flooder, "ada", 1001)
				p.cycle(t.Context(), other)
				if took := p.spinOnLostGrant(tc.holder, tc.identity, 1); took != 0 {
					t.Errorf("the first refusal of the holder took %v", took)
				}
				if took := p.spinOnLostGrant(tc.flooder, "ada", 1); took == 0 {
					t.Error("the flood is not slowed")
				}
			})
		})
	}
}

// This client clears a lock before each use. Its own successes must not look like those of others.
func TestLoneClientIsNotSlowedDown(t *testing.T) {
	testsize.FullOnly(t)
	for name, mode := range map[string]client.StreamMode{"stream": client.StreamOn, "unary": client.StreamOff} {
		t.Run(name, func(t *testing.T) {
			withPort(t, func(t *testing.T, p *port) {
				c := p.dial(mode)
				begun := time.Now()
				for range testsize.Raced(50, 1100) {
					if _, err := c.Release(t.Context(), &client.ReleaseRequest{LockID: "cycle", ClientID: "me", Version: 1}); err == nil {
						t.Fatal("the release has succeeded")
					}
					p.cycle(t.Context(), c)
				}
				if took := time.Since(begun); took != 0 {
					t.Errorf("the calls took %v", took)
				}
			})
		})
	}
}

// These refusals come while the grant stands. They have not told its holder of a loss.
func TestNewsOfALossIsPromptAfterAnotherRefusal(t *testing.T) {
	for name, mistake := range map[string]client.RenewRequest{
		"of a TTL":          {LockID: "a", ClientID: "me", NewTTL: 1000 * 24 * time.Hour},
		"of another client": {LockID: "a", ClientID: "you", NewTTL: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			withPort(t, func(t *testing.T, p *port) {
				ctx, c, other := t.Context(), p.dial(client.StreamOn), p.dial(client.StreamOn)
				p.cycle(ctx, c)
				got, err := c.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: time.Minute})
				if err != nil {
					t.Fatal(err)
				}
				mistake.Version = got.Lock.Version
				if _, err := c.Renew(ctx, &mistake); err == nil {
					t.Fatal("the renewal has succeeded")
				}
				_, released := other.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "me", Version: mistake.Version})
				_, err = other.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "other", TTL: time.Minute})
				if err := errors.Join(released, err); err != nil {
					t.Fatal(err)
				}
				for range 1000 { // these use up the prompt refusals
					_, _ = c.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "spinner"})
				}
				p.cycle(ctx, other)
				begun := time.Now()
				_, err = c.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "me", Version: mistake.Version, NewTTL: time.Minute})
				if took := time.Since(begun); err == nil || took != 0 {
					t.Errorf("after %v, the error is %v", took, err)
				}
			})
		})
	}
}

// Clients of the original SDK make only unary calls. They need the member, too.
func TestUnaryCallsOfOthersSlowDownTries(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		ctx, spinner, other := t.Context(), p.dial(client.StreamOn), p.dial(client.StreamOff)
		if _, err := other.Acquire(ctx, &client.AcquireRequest{LockID: "held", ClientID: "other", TTL: time.Minute}); err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		for i := range 1100 {
			if i == 1 { // the first try has begun the second
				p.cycle(ctx, other)
			}
			if _, err := spinner.Acquire(ctx, &client.AcquireRequest{LockID: "held", ClientID: "spinner"}); !errors.Is(err, client.ErrLockHeld) {
				t.Fatalf("the error is %v", err)
			}
		}
		if took := time.Since(begun); took != time.Second {
			t.Errorf("the tries took %v, want 1s", took)
		}
	})
}

// A client tells the member only time limits under 2 s. So a delay must not add to a slow call.
func TestSlowRefusalIsNotDelayedFurther(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		const slow = 1500 * time.Millisecond
		var busy atomic.Bool
		p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			if busy.Swap(false) {
				<-time.After(slow) // as long as a slow disk or an election
			}
			return access.Rights{Identity: "ada", Lock: []string{"*"}}, nil
		}, nil)
		p.serve(true)
		c, err := client.Dial(client.Config{Endpoints: []string{"192.0.2.1:1"}, DialOptions: p.options(), Stream: client.StreamOn, RequestTimeout: 2 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ctx, other := t.Context(), p.dial(client.StreamOn)
		p.cycle(ctx, c)
		if _, err := other.Acquire(ctx, &client.AcquireRequest{LockID: "held", ClientID: "other"}); err != nil {
			t.Fatal(err)
		}
		try := func() error {
			_, err := c.Acquire(ctx, &client.AcquireRequest{LockID: "held", ClientID: "me"})
			return err
		}
		busy.Store(true)
		begun, refused := time.Now(), make(chan error)
		go func() { refused <- try() }()
		<-time.After(slow - time.Millisecond)
		for range 1000 {
			_ = try() // these use up the prompt refusals
		}
		p.cycle(ctx, other)
		if err := <-refused; !errors.Is(err, client.ErrLockHeld) || time.Since(begun) != slow {
			t.Errorf("after %v, the error is %v", time.Since(begun), err)
		}
	})
}

// Each of these tries costs an entry in the log.
func TestTriesBeyondAQuotaAreSlowedDown(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "ada", Lock: []string{"*"}, Limits: access.Limits{Locks: 1}}, nil
		}, nil)
		p.serve(true)
		spinner, other := p.dial(client.StreamOn), p.dial(client.StreamOn)
		serve := func() {
			if _, err := other.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "other", TTL: time.Minute}); err != nil {
				t.Fatal(err)
			}
		}
		spinner.SetRetryPolicy(client.RetryPolicy{})
		begun := time.Now()
		for i := range 1100 {
			if i < 2 { // it fills the quota, and then shows that others need the member
				serve()
			}
			if _, err := spinner.Acquire(t.Context(), &client.AcquireRequest{LockID: "b", ClientID: "spinner"}); !errors.Is(err, client.ErrRateLimit) {
				t.Fatalf("the error is %v", err)
			}
		}
		if took := time.Since(begun); took != time.Second {
			t.Errorf("the tries took %v, want 1s", took)
		}
	})
}
