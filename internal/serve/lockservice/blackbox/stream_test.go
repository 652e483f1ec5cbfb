package blackbox_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// port serves a cluster of one in a bubble. Its server can be replaced.
type port struct {
	t        *testing.T
	cluster  *testcluster.Cluster
	cfg      lockservice.Config
	service  *lockservice.Service
	server   *grpc.Server
	listener atomic.Pointer[bufconn.Listener]
	unary    atomic.Int64 // calls of Acquire, Release and Renew that were not on a stream
	streams  atomic.Int64 // that were asked for
	delay    atomic.Int64 // of each reply on a stream
	lose     atomic.Bool  // the next reply breaks its stream
}

func withPort(t *testing.T, test func(*testing.T, *port)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := &port{t: t, cluster: testcluster.New(t, 1)}
		node := p.cluster.Node(0)
		<-node.Ready()
		p.cfg = lockservice.Config{Backend: nodebackend.BackendOf(node.Client()), Cluster: node.ClusterID, Leader: func() (string, string) { return "n1", "192.0.2.1:1" }}
		p.serve(true)
		defer func() { p.server.Stop() }()
		test(t, p)
	})
}

// serve replaces the server, as a restart with another build does.
func (p *port) serve(stream bool) {
	if p.server != nil {
		p.server.Stop()
	}
	p.service = lockservice.New(p.cfg)
	server, listener := lockservice.NewServer(p.service, nil), bufconn.Listen(64<<10)
	if stream {
		p.service.RegisterStream(server)
	}
	p.server = server
	p.listener.Store(listener)
	go func() { _ = server.Serve(listener) }() // until Stop
	synctest.Wait()
}

func (p *port) options() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return p.listener.Load().DialContext(ctx) }),
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			switch req.(type) {
			case *pb.AcquireRequest, *pb.ReleaseRequest, *pb.RenewRequest:
				p.unary.Add(1)
			}
			return invoke(ctx, method, req, reply, conn, opts...)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			p.streams.Add(1)
			stream, err := open(ctx, desc, conn, method, opts...)
			return faultyStream{stream, p}, err
		}),
	}
}

// faultyStream delays or loses replies.
type faultyStream struct {
	grpc.ClientStream
	port *port
}

func (s faultyStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	<-time.After(time.Duration(s.port.delay.Load()))
	if s.port.lose.Swap(false) {
		return status.Error(codes.PermissionDenied, "as a unary status, this means not proposed")
	}
	return err
}

// dial returns a client that has made its first calls.
func (p *port) connect() *grpc.ClientConn {
	p.t.Helper()
	conn, err := grpc.NewClient("passthrough:///member", p.options()...)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (p *port) dial(mode client.StreamMode) client.Client {
	p.t.Helper()
	c, err := client.Dial(client.Config{Endpoints: []string{"192.0.2.1:1"}, DialOptions: p.options(), Stream: mode, EnableMetrics: true})
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = c.Close() })
	p.cycle(p.t.Context(), c)
	return c
}

// cycle takes, renews and releases a lock. It returns how many unary calls that took.
func (p *port) cycle(ctx context.Context, c client.Client) int64 {
	p.t.Helper()
	before := p.unary.Load()
	got, err := c.Acquire(ctx, &client.AcquireRequest{LockID: "cycle", ClientID: "me"})
	if err != nil {
		p.t.Fatal(err)
	}
	synctest.Wait()
	_, renewErr := c.Renew(ctx, &client.RenewRequest{LockID: "cycle", ClientID: "me", Version: got.Lock.Version, NewTTL: time.Minute})
	_, err = c.Release(ctx, &client.ReleaseRequest{LockID: "cycle", ClientID: "me", Version: got.Lock.Version})
	if err := errors.Join(renewErr, err); err != nil {
		p.t.Fatal(err)
	}
	return p.unary.Load() - before
}

func TestWhichCallsGoOnTheStream(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		for mode, want := range map[client.StreamMode]int64{client.StreamOn: 0, client.StreamOff: 3, client.StreamAuto: 3} {
			c := p.dial(mode) // with DialOptions
			if got := p.cycle(t.Context(), c); got != want {
				t.Errorf("mode %d makes %d unary calls, want %d", mode, got, want)
			}
			if got := p.cycle(metadata.AppendToOutgoingContext(t.Context(), "traceparent", "x"), c); got != 3 {
				t.Errorf("in mode %d only %d calls carry their headers", mode, got)
			}
			if got := c.GetMetrics().GetRequestCount("Renew"); got != 3 {
				t.Errorf("mode %d counts %d renewals", mode, got)
			}
		}
		for _, rpc := range p.service.RPCs() {
			if rpc.Method == "Renew" && (rpc.Started != 9 || rpc.Handled["OK"] != 9) {
				t.Errorf("the member counts %+v", rpc)
			}
		}
	})
}

func TestMemberWithoutTheStream(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		c := p.dial(client.StreamOn)
		p.serve(false) // it goes back to an old build
		for range 10 {
			time.Sleep(2 * time.Second)
			if got := p.cycle(t.Context(), c); got != 3 {
				t.Fatalf("%d unary calls", got)
			}
		}
		if got := p.streams.Load(); got != 2 {
			t.Errorf("the client has asked for %d streams", got)
		}
		p.serve(true)
		time.Sleep(time.Minute)
		if got := p.cycle(t.Context(), c); got != 1 {
			t.Errorf("%d unary calls after the upgrade", got)
		}
	})
}

// The same calls get the same results and errors, word for word.
func TestStreamAnswersAsUnaryCallsDo(t *testing.T) {
	said := map[client.StreamMode][]any{}
	for _, mode := range []client.StreamMode{client.StreamOn, client.StreamOff} {
		withPort(t, func(t *testing.T, p *port) {
			c, ctx := p.dial(mode), t.Context()
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // a cluster starts within 0 to 2 ms
			before := p.unary.Load()
			note := func(result any, err error) { said[mode] = append(said[mode], result, fmt.Sprint(err)) }
			got, err := c.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", TTL: time.Second, Metadata: map[string]string{"k": "v"}})
			note(got, err)
			version := got.Lock.Version
			note(c.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "me"}))
			note(c.Acquire(ctx, &client.AcquireRequest{LockID: "b", ClientID: "me", TTL: -1}))
			note(c.Acquire(ctx, &client.AcquireRequest{LockID: "b", ClientID: "me", Wait: true, WaitTimeout: -1}))
			note(c.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "you", Wait: true, WaitTimeout: 300 * time.Millisecond}))
			note(c.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "me", Version: version, NewTTL: 2 * time.Second}))
			note(c.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "you", Version: version, NewTTL: time.Second}))
			note(c.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "me", Version: version + 1}))
			got, err = c.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "you", Wait: true, Metadata: map[string]string{"l": "w"}})
			note(got, err)
			note(c.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "you", Version: got.Lock.Version}))
			for i, weight := range []int32{2, 1, 3} { // the last one waits
				note(c.Acquire(ctx, &client.AcquireRequest{
					LockID: "s", ClientID: "me", RequestID: fmt.Sprint(i), TTL: time.Duration(i+1) * time.Second, Wait: true, Weight: weight, Limit: 4,
				}))
			}
			if unary := p.unary.Load() - before; mode == client.StreamOn && unary != 0 {
				t.Errorf("%d unary calls", unary)
			}
		})
	}
	for i, want := range said[client.StreamOff] {
		if got := said[client.StreamOn][i]; !reflect.DeepEqual(got, want) {
			gotText, _ := json.Marshal(got) // it follows pointers
			wantText, _ := json.Marshal(want)
			t.Errorf("call %d: the stream says %s, a unary call %s", i/2, gotText, wantText)
		}
	}
}

// A new field must go on the stream too, in a new format, or keep its call off the stream.
// Only a repeat has the request's field waited, and repeats are unary calls. The answer's is in pb.Replies.
func TestStreamKnowsEveryField(t *testing.T) {
	for message, known := range map[proto.Message]int{
		new(pb.AcquireRequest): 13, new(pb.AcquireResponse): 7, new(pb.Lock): 8,
		new(pb.ReleaseRequest): 5, new(pb.ReleaseResponse): 3,
		new(pb.RenewRequest): 4, new(pb.RenewResponse): 3,
	} {
		if got := message.ProtoReflect().Descriptor().Fields().Len(); got != known {
			t.Errorf("%T has %d fields, and the stream was made for %d", message, got, known)
		}
	}
}

func TestWaitOnAStreamKeepsItsPlace(t *testing.T) {
	for name, interrupt := range map[string]func(*port){
		"the connection breaks": func(*port) {},
		"the member drains": func(p *port) {
			if err := p.service.Drain(p.t.Context()); err != nil {
				p.t.Error(err)
			}
			p.server.GracefulStop() // it waits for streams
		},
	} {
		withPort(t, func(t *testing.T, p *port) {
			c, local := p.dial(client.StreamOn), p.cluster.Node(0).Client()
			unary := p.unary.Load()
			held, err := local.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "holder", TTL: 10 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			versions := make([]int64, 2)
			var waits sync.WaitGroup
			for i, c := range []client.Client{c, local} {
				waits.Go(func() {
					got, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: fmt.Sprint(i), RequestID: "r", TTL: time.Second, Wait: true})
					if err != nil {
						t.Errorf("%s: %v", name, err)
						return
					}
					versions[i] = got.Lock.Version
				})
				time.Sleep(time.Second)
			}
			if p.unary.Load() != unary {
				t.Error("the wait is not on the stream")
			}
			interrupt(p)
			p.serve(true)
			waits.Wait()
			if versions[0] <= held.Lock.Version || versions[0] >= versions[1] {
				t.Errorf("%s: the tokens are %d, then %v", name, held.Lock.Version, versions)
			}
		})
	}
}

func TestEndOnAStreamCountsFromWhenTheCallWasSent(t *testing.T) {
	for _, delay := range []time.Duration{10 * time.Millisecond, time.Second} { // within WaitBriefly, and beyond
		withPort(t, func(t *testing.T, p *port) {
			c := p.dial(client.StreamOn)
			p.delay.Store(int64(delay))
			sent := time.Now()
			got, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: time.Minute})
			p.delay.Store(0)
			if err != nil || time.Since(sent) != delay || got.Lock.ExpiresAt.Sub(sent) > time.Minute {
				t.Errorf("after %v: %+v, %v", time.Since(sent), got.Lock, err)
			}
		})
	}
}

func TestAnswerThatIsLostOnAStream(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		repeats, once := p.dial(client.StreamOn), p.dial(client.StreamOn)
		once.SetRetryPolicy(client.RetryPolicy{})
		req := &client.AcquireRequest{LockID: "a", ClientID: "me"}
		p.lose.Store(true)
		if _, err := once.Acquire(t.Context(), req); !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("the error is %v", err)
		}
		got, err := repeats.Acquire(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		p.lose.Store(true)
		if _, err := repeats.Release(t.Context(), &client.ReleaseRequest{LockID: "a", ClientID: "me", Version: got.Lock.Version}); err != nil || p.lose.Load() {
			t.Errorf("the repeated release: %v", err)
		}
	})
}

// Close and a cancel end a call at once, and withdraw it.
func TestCallOnAStreamIsWithdrawn(t *testing.T) {
	for _, after := range []time.Duration{time.Millisecond, time.Second} {
		for _, want := range []error{context.Canceled, client.ErrClientClosed} {
			withPort(t, func(t *testing.T, p *port) {
				c, local := p.dial(client.StreamOn), p.cluster.Node(0).Client()
				if _, err := local.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "holder"}); err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				end := cancel
				if want == client.ErrClientClosed {
					end = func() { _ = c.Close() }
				}
				time.AfterFunc(after, end)
				begun := time.Now()
				_, err := c.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", Wait: true})
				if !errors.Is(err, want) || !errors.Is(err, client.ErrOutcomeUnknown) || time.Since(begun) != after {
					t.Errorf("after %v the error is %v, want %v", time.Since(begun), err, want)
				}
				synctest.Wait()
				if info, err := local.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"}); err != nil || info.WaiterCount != 0 {
					t.Errorf("the lock is %+v, %v", info, err)
				}
			})
		}
	}
}

func TestStreamIsRefusedForAnotherCluster(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		conn := p.connect()
		wire, err := pb.NewCallsClient(conn).Open(metadata.AppendToOutgoingContext(t.Context(), lockservice.ClusterHeader, "other"))
		if err == nil {
			_, err = wire.Recv()
		}
		if got := detail(t, err); got.GetCode() != pb.ErrorCode_UNAVAILABLE {
			t.Errorf("the answer is %v", got)
		}
	})
}

// A client that ignores its limit gets about a window of refusals a second. Its renewals pass.
func TestRefusalsOnAStreamAreSlowedDown(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		var asked atomic.Int64
		p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			asked.Add(1)
			return access.Rights{Identity: "ada", Lock: []string{"cycle"}}, nil
		}, nil)
		p.serve(true)
		c := p.dial(client.StreamOn)
		begun, unary := time.Now(), p.unary.Load()
		var flood sync.WaitGroup
		for range 20 {
			flood.Go(func() {
				for time.Since(begun) < 3*time.Second && asked.Load() < 1000 {
					if _, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "other", ClientID: "me"}); !errors.Is(err, client.ErrPermissionDenied) {
						t.Errorf("the error is %v", err)
					}
				}
			})
		}
		synctest.Wait()
		if p.cycle(t.Context(), c); time.Since(begun) > 0 {
			t.Errorf("calls that are allowed took %v", time.Since(begun))
		}
		flood.Wait()
		if asked.Load() > 400 || p.unary.Load() != unary {
			t.Errorf("%d calls in %v, %d of them unary", asked.Load(), time.Since(begun), p.unary.Load()-unary)
		}
	})
}

func TestTriesThatFailAgainAndAgainAreSlowedDown(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		spinner, other := p.dial(client.StreamOn), p.dial(client.StreamOn)
		try := &client.AcquireRequest{LockID: "held", ClientID: "spinner"}
		if _, err := other.Acquire(t.Context(), &client.AcquireRequest{LockID: "held", ClientID: "other", TTL: time.Minute}); err != nil {
			t.Fatal(err)
		}
		refuse := func(ctx context.Context, tries int, want time.Duration, when string) {
			t.Helper()
			begun := time.Now()
			for range tries {
				if _, err := spinner.Acquire(ctx, try); !errors.Is(err, client.ErrLockHeld) {
					t.Fatalf("%s: the error is %v", when, err)
				}
			}
			if took := time.Since(begun); took != want {
				t.Fatalf("%s: %d tries took %v, want %v", when, tries, took, want)
			}
		}
		ctx := t.Context()
		refuse(ctx, 1010, 0, "alone")
		p.cycle(ctx, spinner)
		refuse(ctx, 21, 0, "alone, with successes of its own")
		p.cycle(ctx, other)
		p.cycle(ctx, spinner)
		refuse(ctx, 29, 0, "as far as six successes allow")
		limited, cancel := context.WithTimeout(ctx, 400*time.Millisecond)
		defer cancel()
		refuse(limited, 1, 200*time.Millisecond, "with a deadline")
		refuse(ctx, 1, 800*time.Millisecond, "without a deadline")
		refuse(ctx, 1, 0, "in the next second")
	})
}

// A panic, or a caller that is no longer known, costs what it costs a unary call.
func TestGateDecidesEachCallOnAStream(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		var revoked atomic.Bool
		p.cfg.Gate = guard.NewGate(func(_ context.Context, call access.Call) (access.Rights, error) {
			if call.Lock == "panic" {
				panic("secret")
			}
			if revoked.Load() {
				return access.Rights{}, errors.New("revoked")
			}
			return access.Rights{Identity: "ada", Lock: []string{"*"}}, nil
		}, nil)
		p.serve(true)
		c := p.dial(client.StreamOn)
		c.SetRetryPolicy(client.RetryPolicy{})
		if _, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "panic", ClientID: "me"}); !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("the error is %v", err)
		}
		if got := p.cycle(t.Context(), c); got != 0 {
			t.Errorf("%d unary calls after the panic", got)
		}
		revoked.Store(true)
		_, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me"})
		if !errors.Is(err, client.ErrPermissionDenied) || errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("the error is %v", err)
		}
		revoked.Store(false)
		time.Sleep(2 * time.Second)
		if p.cycle(t.Context(), c); p.streams.Load() != 2 {
			t.Errorf("%d streams were opened, want 2: the member must end the stream of an unknown caller", p.streams.Load())
		}
		p.server.GracefulStop() // the client must end an idle stream
	})
}

// Decoded metadata can take twenty times its size on the wire. Calls pile up before their check
// if the member is busy. So a caller without any permission could fill the memory.
func TestUncheckedCallsOnAStreamKeepNoMetadata(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		p.cfg.Gate = guard.NewGate(func(ctx context.Context, call access.Call) (access.Rights, error) {
			if call.Lock != "" {
				<-ctx.Done()
			}
			return access.Rights{Identity: "ada"}, nil
		}, nil)
		p.serve(true)
		conn := p.connect()
		wire, err := pb.NewCallsClient(conn).Open(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		const calls = 60
		before := liveBytes()
		for i := range int64(calls) {
			if err := wire.Send(&pb.Requests{Items: acquireItem(2*i, 3700), Number: uint64(i + 1)}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if kept := liveBytes() - before; kept > 6<<20 {
			t.Fatalf("%d calls keep %d KiB", calls, kept>>10)
		}
		for declined := 0; declined < calls; {
			replies, err := wire.Recv()
			if err != nil {
				t.Fatal(err)
			}
			declined += bytes.Count(replies.GetItems(), []byte{byte(callstream.Declined)}) // no tag has that byte
		}
	})
}

// A caller with a permission gets further, and its worker stays as well.
func TestInvalidCallsOnAStreamKeepNoMetadata(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		conn := p.connect()
		const streams = 60
		before := liveBytes()
		for range streams {
			wire, err := pb.NewCallsClient(conn).Open(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if err := wire.Send(&pb.Requests{Items: acquireItem(0, 3700), Number: 1}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if kept := liveBytes() - before; kept > 6<<20 {
			t.Errorf("%d calls that are over keep %d KiB", streams, kept>>10)
		}
	})
}
