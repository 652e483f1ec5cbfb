package grpcclient_test

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"
	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/pb"
)

// A connection breaks just after its handshake. gRPC then makes no new one by itself.
// The call must not wait for that until DialTimeout: a release has no more time than that.
func TestConnectionThatBreaksAfterItsHandshake(t *testing.T) {
	for range 50 { // the call may also see the connection before it breaks
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			f.member(n1, nil)
			var dials atomic.Int32
			dial := func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := f.dial(ctx, address)
				if err == nil && dials.Add(1) <= connsPerEndpoint {
					conn = briefConn{conn, strings.NewReader(emptySettings)}
				}
				return conn, err
			}
			c := f.client(func(cfg *Config) { cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dial)} }, n1)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := c.Release(ctx, &ReleaseRequest{LockID: "a", ClientID: "me", Version: 7}); err != nil {
				t.Fatalf("the member is up: %v", err)
			}
		})
	}
}

// emptySettings is the shortest handshake of an HTTP/2 server.
const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"

// briefConn is a connection that ends after the server's first bytes.
type briefConn struct {
	net.Conn
	first io.Reader
}

func (c briefConn) Read(b []byte) (int, error) { return c.first.Read(b) }

// A member turns a call away, and gRPC sends it again by itself. Then that connection breaks.
// gRPC returns a bare io.EOF for this. It is an outage like any other.
func TestConnectionThatBreaksDuringTheRepeatOfGRPC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const goAway = "\x00\x00\x08\x07\x00\x00\x00\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00" // no call was taken
		f := newFleet(t)
		member := f.member(n1, nil)
		cutter := &cuttingRepeat{cut: func() {
			member.cut()
			time.Sleep(time.Millisecond) // until gRPC has noticed
		}}
		var dials atomic.Int32
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := f.dial(ctx, address)
			if err == nil && dials.Add(1) <= connsPerEndpoint {
				later, say := io.Pipe()
				time.AfterFunc(time.Millisecond, func() { _, _ = io.WriteString(say, goAway); _ = say.Close() })
				conn = briefConn{conn, io.MultiReader(strings.NewReader(emptySettings), later)}
			}
			return conn, err
		}
		options := []grpc.DialOption{grpc.WithContextDialer(dial), grpc.WithStatsHandler(cutter)}
		c := f.client(func(cfg *Config) { cfg.DialOptions = options }, n1)
		if _, err := c.Release(t.Context(), &ReleaseRequest{LockID: "a", ClientID: "me", Version: 7}); err != nil {
			t.Errorf("the member is up: %v", err)
		}
	})
}

// cuttingRepeat cuts a member's connections between the header and the message of the second attempt.
type cuttingRepeat struct {
	connTagger
	cut     func()
	headers atomic.Int32
}

func (c *cuttingRepeat) HandleRPC(_ context.Context, event stats.RPCStats) {
	if _, ok := event.(*stats.OutHeader); ok && c.headers.Add(1) == 2 {
		c.cut()
	}
}

// A member that runs out of files closes connections that have made no call, and takes no new
// ones. A holder then has only the connection over which it took the lock.
func TestHolderWhoseSecondConnectionIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		member := f.member(n1, nil)
		full, fill := context.WithCancel(t.Context())
		defer fill()
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			if full.Err() != nil {
				return nil, io.EOF
			}
			conn, err := f.dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return acquiringConn{conn, context.AfterFunc(full, func() { _ = conn.Close() })}, nil
		}
		c := f.client(func(cfg *Config) { cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dial)} }, n1)
		err := Do(t.Context(), c, acquiredLock, func(context.Context, int64) error {
			fill()
			time.Sleep(time.Minute)
			return nil
		}, WithTTL(10*time.Second))
		if err != nil {
			t.Errorf("the member is up: %v", err)
		}
		member.mu.Lock()
		defer member.mu.Unlock()
		if last := member.calls[len(member.calls)-1].method; last != "Release" {
			t.Errorf("the last call is %s, want Release", last)
		}
	})
}

const acquiredLock = "the lock of the holder"

// acquiringConn calls spare when it carries a call for acquiredLock.
type acquiringConn struct {
	net.Conn
	spare func() bool
}

func (c acquiringConn) Write(b []byte) (int, error) {
	if strings.Contains(string(b), acquiredLock) {
		c.spare()
	}
	return c.Conn.Write(b)
}

// Waits have all places of one connection, and the other is refused for a moment. A release
// must not stay behind the waits.
func TestReleasePassesWaitsAfterARefusedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const places = 4
		f := newFleet(t)
		member := f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			if method == "Acquire" {
				<-ctx.Done()
			}
			return yes(ctx, method, req)
		})
		member.server.Stop()
		member.start(grpc.MaxConcurrentStreams(places))
		outage, begin := context.WithCancel(t.Context())
		defer begin()
		var refuses atomic.Bool
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			if refuses.Load() {
				return nil, errRefused
			}
			conn, err := f.dial(ctx, address)
			if err != nil || outage.Err() != nil {
				return conn, err
			}
			return acquiringConn{conn, context.AfterFunc(outage, func() { _ = conn.Close() })}, nil
		}
		c := f.client(func(cfg *Config) { cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dial)} }, n1)
		for range places {
			go func() {
				_, _ = c.Acquire(t.Context(), &AcquireRequest{LockID: acquiredLock, ClientID: "waiter", Wait: true})
			}()
		}
		synctest.Wait()
		refuses.Store(true)
		begin()
		synctest.Wait()
		time.AfterFunc(50*time.Millisecond, func() { refuses.Store(false) })

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Release(ctx, &ReleaseRequest{LockID: "l", ClientID: "me", Version: 7}); err != nil {
			t.Errorf("the member takes connections again: %v", err)
		}
	})
}

// A client that uses the stream may have made no call on its other connection. A full member
// then closes that one, and still grants locks.
func TestCrowdOfWithdrawalsWithoutTheFirstConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		member := f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			time.Sleep(time.Millisecond) // so that the withdrawals are a crowd
			return yes(ctx, method, req)
		})
		c := withOnlyTheUrgentConnection(t, f)
		const crowd = 3 * urgentWithdrawals
		startWithdrawals(t, c, crowd)
		time.Sleep(withdrawLimit)
		if got := len(member.heardOf("CancelWait")); got != crowd {
			t.Errorf("%d of %d calls were withdrawn", got, crowd)
		}
	})
}

func TestEndOfAGrantIsReadWithoutTheFirstConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, nil)
		c := withOnlyTheUrgentConnection(t, f)
		sent := time.Now().Add(-time.Hour)
		end := c.Transport().ExpiryOf(t.Context(), new(grpcclient.ResultOf(granted(&pb.AcquireRequest{LockId: "l"}, 7)).Grant), true, grpcclient.Timing{Sent: sent, Took: time.Hour})
		if left := time.Until(end.At); left != grantedTTL {
			t.Errorf("after a wait of an hour, the grant has %v left, want %v", left, grantedTTL)
		}
	})
}

// withOnlyTheUrgentConnection returns a client of n1 whose other connection is refused.
func withOnlyTheUrgentConnection(t *testing.T, f *fleet) *remote {
	t.Helper()
	var dials atomic.Int32
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		if dials.Add(1) > 1 {
			return nil, io.EOF
		}
		return f.dial(ctx, address)
	}
	c := f.client(func(cfg *Config) { cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dial)} }, n1)
	c.Endpoints()[0].Conns()[laneUrgent].Connect()
	synctest.Wait()
	return c
}
