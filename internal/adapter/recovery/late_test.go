package recovery_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/pb"
)

// A grant's answer can be held up through a whole recovery, in a paused process. The survivor
// may have missed that the grant expired, and that another client holds the lock now.
// So the client must not accept more time from the survivor.

// dialAgain replaces the site's client by one that calls see with each unary answer.
func (s *site) dialAgain(see func(answer any)) {
	cfg := client.DefaultClientConfig()
	cfg.Endpoints, cfg.Stream, cfg.RequestTimeout = []string{s.clients["n1"]}, client.StreamOn, patience
	cfg.DialOptions = []grpc.DialOption{grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, req, answer any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			defer see(answer)
			return invoke(ctx, method, req, answer, conn, opts...)
		})}
	s.must(s.locks.Close())
	var err error
	s.locks, err = client.Dial(cfg)
	s.must(err)
}

// recoverAlone recovers the only member. A holder that it knows can still renew.
func (s *site) recoverAlone(known *client.Lock) {
	s.stop("n1")
	s.recover("n1", time.Hour)
	s.start("n1")
	s.renew(known)
}

func TestLateGrantGetsNoTimeFromARecoveredCluster(t *testing.T) {
	checkLateGrant(t, client.AcquireRequest{LockID: "known"}, client.AcquireRequest{LockID: "late"}, func(*site) {})
}

// After the pause, the next holder is gone, but it had a greater token. The late grant is the lock's second share.
func TestLateGrantGetsNoTimeAfterThePause(t *testing.T) {
	checkLateGrant(t,
		client.AcquireRequest{LockID: "a", RequestID: "known", Weight: 1, Limit: 2},
		client.AcquireRequest{LockID: "a", RequestID: "late", Weight: 1, Limit: 2},
		func(s *site) { s.endPause("n1") })
}

// checkLateGrant holds up the answer to late through a recovery. The grant must get no time.
func checkLateGrant(t *testing.T, first, late client.AcquireRequest, afterRecovery func(*site)) {
	// Without any time, the client reads the end. With too little, it renews.
	for name, left := range map[string]time.Duration{"by a read": 0, "by a renewal": time.Nanosecond} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, "n1")
			known := s.take(first)
			s.dialAgain(func(answer any) {
				if got, ok := answer.(*pb.AcquireResponse); ok && got.GetAcquired() {
					s.recoverAlone(known)
					afterRecovery(s)
					got.Lock.Remaining = durationpb.New(left) // stands for the hour that has passed
				}
			})
			if left := time.Until(s.take(late).ExpiresAt); left > 0 {
				t.Errorf("the grant has got %v", left)
			}
		})
	}
}

// A follower learns from the leader's answer that a grant is from before the recovery.
func TestEachMemberTellsOfARecoveredGrant(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2")
	known := s.take(client.AcquireRequest{LockID: "known"})
	s.info("n1", "known")
	s.destroy("n2")
	s.stop("n1")
	s.recover("n1", time.Hour)
	s.start("n1", "n2")
	for name, member := range s.members {
		s.until("renew at "+name, func(ctx context.Context) error {
			ctx, recovered := callctx.AskRecovered(ctx)
			_, err := member.Client().Renew(ctx, &client.RenewRequest{LockID: "known", ClientID: "holder", Version: known.Version, NewTTL: time.Hour})
			if err == nil && !recovered() {
				t.Errorf("%s does not tell", name)
			}
			return err
		})
	}
}

// heldUp runs a function before Acquire returns a grant.
type heldUp struct {
	client.Client
	after func(*client.Lock)
}

func (c heldUp) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	got, err := c.Client.Acquire(ctx, req)
	if err == nil {
		c.after(got.Lock)
	}
	return got, err
}

func TestHoldRefusesALateGrantAfterARecovery(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1")
	known := s.take(client.AcquireRequest{LockID: "known"})
	var unary atomic.Bool
	s.dialAgain(func(any) { unary.Store(true) })
	held, err := client.Hold(t.Context(), heldUp{s.locks, func(got *client.Lock) {
		s.recoverAlone(known)
		s.until("renewals use the stream", func(context.Context) error {
			if s.renew(known); unary.Swap(false) {
				return errors.New("not yet")
			}
			return nil
		})
		got.ExpiresAt = time.Now() // stands for the hour that has passed
	}}, "late", client.WithTTL(time.Hour))
	if err == nil {
		t.Errorf("Hold has returned the old token %d", held.Token())
		s.must(held.Release(t.Context()))
	} else if !errors.Is(err, client.ErrLockLost) {
		t.Errorf("got %v, want ErrLockLost", err)
	}
}

// embedded renews at the site's present member, like the wrapper of a host that opens its member again.
type embedded struct {
	client.Client
	site *site
}

func (c embedded) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return c.site.members["n1"].Client().Renew(ctx, req)
}

func TestHoldRefusesALateGrantAtAnEmbeddedMember(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1")
	known := s.take(client.AcquireRequest{LockID: "known"})
	held, err := client.Hold(t.Context(), heldUp{embedded{s.members["n1"].Client(), s}, func(got *client.Lock) {
		s.recoverAlone(known)
		got.ExpiresAt = time.Now() // stands for the hour that has passed
	}}, "late", client.WithTTL(time.Hour))
	if err == nil {
		t.Errorf("Hold has returned the old token %d", held.Token())
		_ = held.Release(t.Context())
	} else if !errors.Is(err, client.ErrLockLost) {
		t.Errorf("got %v, want ErrLockLost", err)
	}
}
