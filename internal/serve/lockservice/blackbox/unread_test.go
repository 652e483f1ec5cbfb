package blackbox_test

import (
	"context"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

// longList is a client whose every listing has a megabyte.
type longList struct{ fake }

func (longList) GetLocks(context.Context, backend.Caller, *client.GetLocksRequest) (*client.GetLocksResult, error) {
	return &client.GetLocksResult{Locks: []*client.LockInfo{{LockID: strings.Repeat("x", 1<<20)}}}, nil
}

// Who asks for listings and does not read them cannot fill the memory. When he has gone,
// others are served again.
func TestListingsThatNobodyReads(t *testing.T) { leaveListingsUnread(t, grpc.EmptyServerOption{}) }

// GetLockInfo has a megabyte, too. A real lock has less, so it takes more calls.
func (longList) GetLockInfo(context.Context, backend.Caller, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	return &client.LockInfo{Metadata: map[string]string{"k": strings.Repeat("x", 1<<20)}}, nil
}

// Without a policy, the member tells callers apart by their hosts.
func TestLongUnreadListingsOfOneCallerLeaveRoomForOthers(t *testing.T) {
	testsize.LongOnly(t)
	who := func(ctx context.Context) string { return metadata.ValueFromIncomingContext(ctx, "who")[0] }
	byIdentity := guard.NewGate(func(ctx context.Context, _ access.Call) (access.Rights, error) {
		return access.Rights{Identity: who(ctx), Look: []string{"*"}}, nil
	}, nil)
	for name, gate := range map[string]*guard.Gate{"identities": byIdentity, "hosts": nil} {
		t.Run(name, func(t *testing.T) {
			fromHost := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
				if gate == nil {
					ctx = peer.NewContext(ctx, &peer.Peer{Addr: &net.TCPAddr{IP: net.ParseIP(who(ctx))}})
				}
				return handle(ctx, req)
			}
			d := openDeskWith(t, lockservice.Config{Backend: &longList{}, Cluster: none, Leader: nobody, Gate: gate},
				[]grpc.ServerOption{grpc.UnaryInterceptor(fromHost)})
			as := func(who string) context.Context { return metadata.AppendToOutgoingContext(within(t), "who", who) }
			list := func(who string) codes.Code {
				_, err := d.rpc.GetLocks(as(who), &pb.GetLocksRequest{})
				return status.Code(err)
			}
			const eve, ada = "192.0.2.1", "192.0.2.2"
			hostile := d.dial(grpc.WithInitialWindowSize(64<<10), grpc.WithInitialConnWindowSize(64<<10))
			leaveUnread(as(eve), t, hostile, 70, pb.RaftLock_GetLocks_FullMethodName, &pb.GetLocksRequest{})
			if own, other := list(eve), list(ada); own != codes.ResourceExhausted || other != codes.OK {
				t.Fatalf("its own listing ends with %v, that of another caller with %v", own, other)
			}
			if err := hostile.Close(); err != nil {
				t.Fatal(err)
			}
			if other := list(ada); other != codes.OK {
				t.Errorf("after it has gone, the listing of another caller ends with %v", other)
			}
			eventually(t, "it is served again", func() bool {
				runtime.GC()
				return list(eve) == codes.OK
			})
		})
	}
}

// A read of one lock is never refused. If it counted, one caller could take the room of all.
func TestUnreadReadsOfOneLockRefuseNoListing(t *testing.T) {
	d := openDesk(t, lockservice.Config{Backend: &longList{}, Cluster: none, Leader: nobody})
	hostile := d.dial(grpc.WithInitialWindowSize(64<<10), grpc.WithInitialConnWindowSize(64<<10))
	leaveUnread(within(t), t, hostile, 70, pb.RaftLock_GetLockInfo_FullMethodName, &pb.GetLockInfoRequest{})
	must(t, d.rpc.GetLocks, &pb.GetLocksRequest{})
}

// oneHolder is a client whose every lock lists one holder, with a megabyte.
type oneHolder struct{ fake }

func (oneHolder) GetLockInfo(context.Context, backend.Caller, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	return &client.LockInfo{Holders: []*client.HolderInfo{{ClientID: strings.Repeat("x", 1<<20)}}}, nil
}

// A list of one holder repeats the metadata. So a real answer can have 21 KiB, and package
// connmem counts only 16.
func TestUnreadListsOfOneHolderAreBounded(t *testing.T) {
	d := openDesk(t, lockservice.Config{Backend: &oneHolder{}, Cluster: none, Leader: nobody})
	hostile := d.dial(grpc.WithInitialWindowSize(64<<10), grpc.WithInitialConnWindowSize(64<<10))
	ask := &pb.GetLockInfoRequest{IncludeWaiters: true}
	leaveUnread(within(t), t, hostile, 70, pb.RaftLock_GetLockInfo_FullMethodName, ask)
	if _, _, err := call(t, d.rpc.GetLockInfo, ask); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("the next read ends with %v, want a refusal", err)
	}
}

// At a busy member, many listings are under way between their check and their encoding.
func TestListingsCountBeforeTheyAreEncoded(t *testing.T) {
	const calls, fitting = 80, 64
	handled, resume := make(chan error), make(chan struct{})
	pause := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		_, err := handle(ctx, req)
		select {
		case handled <- err:
			<-resume
		case <-resume:
		}
		return &pb.GetLocksResponse{}, err // the listing is never encoded
	}
	d := openDeskWith(t, lockservice.Config{Backend: &longList{}, Cluster: none, Leader: nobody}, []grpc.ServerOption{grpc.UnaryInterceptor(pause)})
	var calling sync.WaitGroup
	admitted := 0
	for range calls {
		calling.Go(func() { _, _ = d.rpc.GetLocks(t.Context(), &pb.GetLocksRequest{}) })
		if <-handled == nil {
			admitted++
		}
	}
	close(resume)
	if calling.Wait(); admitted != fitting {
		t.Errorf("%d listings of 1 MiB are admitted, want %d", admitted, fitting)
	}
	eventually(t, "listings are served", func() bool {
		_, _, err := call(t, d.rpc.GetLocks, &pb.GetLocksRequest{})
		return err == nil
	})
}

// The server's own codec counts the listings.
func TestUnreadListingsCountWhateverCodecTheHostSets(t *testing.T) {
	leaveListingsUnread(t, grpc.ForceServerCodecV2(encoding.GetCodecV2("proto")))
}

// gRPC would compress the answer to a compressed request, and keep a copy that is not counted.
func TestCompressedListingsThatNobodyReads(t *testing.T) {
	leaveListingsUnread(t, grpc.EmptyServerOption{}, grpc.UseCompressor(copier{}.Name()))
}

func TestListingsAreNotCompressedBehindInterceptors(t *testing.T) {
	for name, intercept := range map[string]grpc.UnaryServerInterceptor{
		"it sends the headers first": func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if err := grpc.SendHeader(ctx, nil); err != nil {
				return nil, err
			}
			return handle(ctx, req)
		},
		"it compresses all answers": func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			defer func() { _ = grpc.SetSendCompressor(ctx, copier{}.Name()) }() // it fails when the caller is gone
			return handle(ctx, req)
		},
	} {
		t.Run(name, func(t *testing.T) {
			seen := new(compression)
			d := openDeskWith(t, lockservice.Config{Backend: &longList{}, Cluster: none, Leader: nobody},
				[]grpc.ServerOption{grpc.UnaryInterceptor(intercept)},
				grpc.WithStatsHandler(seen), grpc.WithDefaultCallOptions(grpc.UseCompressor(copier{}.Name())))
			must(t, d.rpc.GetLocks, &pb.GetLocksRequest{})
			if got := seen.name.Load(); got != encoding.Identity {
				t.Errorf("the listing has the encoding %q", got)
			}
		})
	}
}

// compression notes the encoding of the last answer.
type compression struct{ name atomic.Value }

func (c *compression) HandleRPC(_ context.Context, event stats.RPCStats) {
	if header, ok := event.(*stats.InHeader); ok {
		c.name.Store(header.Compression)
	}
}

func (*compression) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (*compression) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (*compression) HandleConn(context.Context, stats.ConnStats)                       {}

// gRPC would compress the listing, although its header says that it is plain.
func TestListingsAreReadableWithTheOldCompressorOption(t *testing.T) {
	//lint:ignore SA1019 a host may still use it
	host := []grpc.ServerOption{grpc.RPCCompressor(grpc.NewGZIPCompressor())}
	d := openDeskWith(t, lockservice.Config{Backend: &longList{}, Cluster: none, Leader: nobody}, host)
	must(t, d.rpc.GetLocks, &pb.GetLocksRequest{})
}

// copier is a compressor that saves nothing.
type copier struct{ io.Writer }

func init() { encoding.RegisterCompressor(copier{}) }

func (copier) Name() string                                 { return "copier" }
func (copier) Close() error                                 { return nil }
func (copier) Compress(w io.Writer) (io.WriteCloser, error) { return copier{w}, nil }
func (copier) Decompress(r io.Reader) (io.Reader, error)    { return r, nil }

func leaveListingsUnread(t *testing.T, host grpc.ServerOption, options ...grpc.CallOption) {
	t.Helper()
	d := openDeskWith(t, lockservice.Config{Backend: &longList{}, Cluster: none, Leader: nobody}, []grpc.ServerOption{host})
	hostile := d.dial(grpc.WithInitialWindowSize(64<<10), grpc.WithInitialConnWindowSize(64<<10))
	// These calls have no deadline. The server would keep a timer for each. Even a stopped
	// timer can keep the closed connection and its listings from the collector for a while.
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(patience, cancel).Stop()
	leaveUnread(ctx, t, hostile, 100, pb.RaftLock_GetLocks_FullMethodName, &pb.GetLocksRequest{}, options...)
	list := func() codes.Code {
		_, _, err := call(t, d.rpc.GetLocks, &pb.GetLocksRequest{})
		return status.Code(err)
	}
	if code := list(); code != codes.ResourceExhausted {
		t.Fatalf("a listing ends with %v, want a refusal", code)
	}
	must(t, d.rpc.Ping, &pb.PingRequest{})
	if err := hostile.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "listings are served", func() bool {
		runtime.GC()
		return list() == codes.OK
	})
}

// leaveUnread makes n calls, and reads only the headers of their answers.
func leaveUnread(ctx context.Context, t *testing.T, hostile *grpc.ClientConn, n int, method string, request any, options ...grpc.CallOption) {
	t.Helper()
	var streams []grpc.ClientStream
	for range n {
		stream, err := hostile.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method, options...)
		if err != nil {
			t.Fatal(err)
		}
		if err := stream.SendMsg(request); err != nil {
			t.Fatal(err)
		}
		if err := stream.CloseSend(); err != nil {
			t.Fatal(err)
		}
		streams = append(streams, stream)
	}
	// All are answered before another caller asks. Its listing would count for a moment, the
	// last of these would be refused, and the rest would stay just below the limit.
	for _, stream := range streams {
		if _, err := stream.Header(); err != nil {
			t.Fatal(err)
		}
	}
}
