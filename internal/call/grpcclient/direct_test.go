package grpcclient_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/pb"
)

// localLeader is a client whose local member, own, leads.
type localLeader struct {
	*remote
	own, other *fakeMember
	takes      time.Duration     // how long a direct attempt takes
	contexts   []context.Context // of the direct attempts
	withdrawn  int               // by direct attempts
}

func withLocalLeader(t *testing.T, stream StreamMode, test func(*testing.T, *localLeader)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		l := &localLeader{own: f.member(n1, nil), other: f.member(n2, nil)}
		l.remote = f.client(func(cfg *Config) { cfg.Stream = stream }, n1, n2)
		l.Transport().SetLocal(grpcclient.Local{Address: n1, DefaultTTL: time.Minute, IsLeader: func() bool { return true }, Call: l.call})
		test(t, l)
		for _, ctx := range l.contexts {
			if callctx.IsCancelled(ctx) {
				t.Error("the member has seen a cancel, so a wait would lose its place")
			}
		}
	})
}

func (l *localLeader) call(ctx context.Context, req *callstream.Request) callstream.Reply {
	if req.Kind == callstream.Withdraw {
		l.withdrawn++
		return callstream.Reply{Kind: callstream.Withdrawn}
	}
	l.contexts = append(l.contexts, ctx)
	answered := make(chan struct{})
	defer time.AfterFunc(l.takes, func() { close(answered) }).Stop()
	if !callctx.Wait(ctx, answered) {
		return callstream.Reply{Kind: callstream.Failed, Error: &pb.ErrorDetail{Code: pb.ErrorCode_UNAVAILABLE}}
	}
	return callstream.Reply{Kind: callstream.Granted, Version: 7, Remaining: grantedTTL}
}

func TestQuickAndSlowDirectAttemptsAreGranted(t *testing.T) {
	withLocalLeader(t, StreamOn, func(t *testing.T, l *localLeader) {
		for _, l.takes = range []time.Duration{time.Millisecond, time.Second, time.Millisecond} {
			ctx, cancel := context.WithCancel(t.Context())
			end := time.Now().Add(grantedTTL)
			got, err := l.Acquire(ctx, acquireReq())
			if cancel(); err != nil || !got.Lock.ExpiresAt.Equal(end) {
				t.Fatalf("%+v, %v; want a grant that counts from before the call", got.Lock, err)
			}
		}
		if len(l.contexts) != 3 || len(l.own.acquires())+len(l.other.acquires()) > 0 {
			t.Errorf("%d attempts were direct, want 3 and no others", len(l.contexts))
		}
		if !l.Transport().IsConnected() || l.Transport().GetLeaderAddress() != n1 || l.Transport().DefaultTTL() != time.Minute {
			t.Error("the client does not know what the headers of an answer would have told it")
		}
	})
}

func TestCallsThatNeedGRPCAreNotDirect(t *testing.T) {
	for name, c := range map[string]struct {
		stream        StreamMode
		header, force bool
	}{"dial options": {stream: StreamAuto}, "header": {stream: StreamOn, header: true}, "force": {stream: StreamOn, force: true}} {
		withLocalLeader(t, c.stream, func(t *testing.T, l *localLeader) {
			ctx := t.Context()
			if c.header {
				ctx = metadata.AppendToOutgoingContext(ctx, "raftlock-proxy", "false 1 1 1")
			}
			_, err := l.Release(ctx, &ReleaseRequest{LockID: "l", ClientID: "me", Version: 7, Force: c.force, Reason: "stuck"})
			if err != nil || len(l.contexts) > 0 {
				t.Errorf("%s: %d direct attempts, error %v", name, len(l.contexts), err)
			}
		})
	}
}

func TestDirectAttemptLeavesALeaderThatHangs(t *testing.T) {
	for hasLeader, want := range map[bool]time.Duration{true: defaultRequestTimeout / 2, false: 3*pingInterval/2 - grpcclient.PingLead} {
		withLocalLeader(t, StreamOn, func(t *testing.T, l *localLeader) {
			l.takes, l.own.onPing = time.Hour, func(context.Context) (any, error) { return &pb.PingResponse{HasLeader: hasLeader}, nil }
			begun := time.Now()
			for range 2 { // the second call avoids the member
				if _, err := l.Acquire(t.Context(), acquireReq()); err != nil || time.Since(begun) != want {
					t.Fatalf("%v after %v, want a grant after %v", err, time.Since(begun), want)
				}
			}
			if got := l.other.acquires(); len(got) != 2 || got[0].GetAttempt() != 2 {
				t.Errorf("the other member got %v", got)
			}
		})
	}
}

func TestDirectAttemptEndsAtOnceAndIsWithdrawn(t *testing.T) {
	for _, after := range []time.Duration{time.Millisecond, time.Second / 2} {
		for _, want := range []error{context.Canceled, context.DeadlineExceeded, ErrClientClosed} {
			withLocalLeader(t, StreamOn, func(t *testing.T, l *localLeader) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				switch {
				case errors.Is(want, context.Canceled):
					time.AfterFunc(after, cancel)
				case errors.Is(want, ErrClientClosed):
					time.AfterFunc(after, func() { _ = l.Close() })
				default:
					ctx, cancel = context.WithTimeout(ctx, after)
					defer cancel()
				}
				req, begun := acquireReq(), time.Now()
				l.takes, req.Wait = time.Hour, true
				if _, err := l.Acquire(ctx, req); !is(err, want, ErrOutcomeUnknown) || time.Since(begun) != after {
					t.Errorf("%v after %v, want %v after %v", err, time.Since(begun), want, after)
				}
				synctest.Wait()
				if n := l.withdrawn + len(l.own.heardOf("CancelWait")) + len(l.other.heardOf("CancelWait")); n != 1 {
					t.Errorf("%v: %d withdrawals", want, n)
				}
			})
		}
	}
}
