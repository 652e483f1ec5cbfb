package lockservice

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	encodingproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/connlimit"
	"github.com/raftlock/raftlock/pb"
)

// maxUnread is how many bytes of listings may wait in a server for callers to read them.
const maxUnread = 64 << 20

// unread counts these bytes. gRPC keeps an answer until its caller takes it, which may be
// never, and one connection may have thousands of calls.
type unread struct {
	encoding.CodecV2 // protobuf, as gRPC has it
	bytes            atomic.Int64

	routes sync.Map // the *route of each listing, from admit until Marshal

	mu     sync.Mutex
	byConn map[<-chan struct{}]int64 // the same bytes, by the Gone of their connection; nil if it is unknown
}

// route tells Marshal the connection of a listing.
type route struct {
	gone <-chan struct{}
	stop func() bool
}

func newUnread() *unread {
	return &unread{CodecV2: encoding.GetCodecV2(encodingproto.Name), byConn: map[<-chan struct{}]int64{}}
}

// Marshal implements encoding.CodecV2. It does not use gRPC's pool: a buffer from there can be
// 32 times as large as the answer that waits in it.
func (u *unread) Marshal(v any) (mem.BufferSlice, error) {
	answer, ok := v.(proto.Message)
	if !ok {
		return u.CodecV2.Marshal(v)
	}
	b, err := proto.Marshal(answer)
	if err != nil {
		return nil, fmt.Errorf("encode an answer: %w", err)
	}
	if !isListing(answer) {
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	gone := u.takeRoute(answer)
	if mem.IsBelowBufferPoolingThreshold(cap(b)) {
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	l := &load{bytes: int64(len(b)), gone: gone, of: u}
	u.count(gone, l.bytes)
	token := &ticket{load: l}
	runtime.AddCleanup(token, (*load).leave, l) // gRPC forgets to free some when a connection breaks
	return mem.BufferSlice{mem.NewBuffer(&b, token)}, nil
}

func isListing(answer proto.Message) bool {
	switch answer.(type) {
	case *pb.GetLocksResponse, *pb.GetLockInfoResponse:
		return true
	}
	return false
}

// admit returns an error when there is no room for the listing of a call. Otherwise it turns
// compression off for the answer: gRPC would free the counted bytes, and keep a compressed copy.
func (u *unread) admit(ctx context.Context, answer proto.Message) error {
	u.noteRoute(ctx, answer)
	if u.bytes.Load() < maxUnread || u.atOpenConns() < maxUnread {
		_ = grpc.SetSendCompressor(ctx, encoding.Identity) // it fails when the caller is gone
		return nil
	}
	return statusOf(&pb.ErrorDetail{
		Code: pb.ErrorCode_RATE_LIMITED, Message: "too many listings have not been read by those who asked for them",
		Details: map[string]string{detailOutcome: outcomeNotProposed},
	})
}

func (u *unread) noteRoute(ctx context.Context, answer proto.Message) {
	if conn := connlimit.Of(ctx); conn != nil {
		r := &route{gone: conn.Gone()}
		u.routes.Store(answer, r)
		r.stop = context.AfterFunc(ctx, func() { u.routes.Delete(answer) }) // the answer may never be sent
	}
}

// takeRoute returns the Gone of a listing's connection, or nil.
func (u *unread) takeRoute(answer proto.Message) <-chan struct{} {
	found, _ := u.routes.LoadAndDelete(answer)
	r, ok := found.(*route)
	if !ok {
		return nil
	}
	r.stop()
	return r.gone
}

// count counts bytes in, or out if they are negative.
func (u *unread) count(gone <-chan struct{}, bytes int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.bytes.Add(bytes)
	if u.byConn[gone] += bytes; u.byConn[gone] == 0 {
		delete(u.byConn, gone)
	}
}

// atOpenConns leaves out the listings of closed connections. They are garbage, but an idle
// process collects that only every two minutes.
func (u *unread) atOpenConns() (bytes int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for gone, n := range u.byConn {
		select {
		case <-gone:
		default:
			bytes += n
		}
	}
	return bytes
}

// load is one listing among the bytes that are counted.
type load struct {
	bytes int64
	gone  <-chan struct{}
	of    *unread
	left  atomic.Bool
}

func (l *load) leave() {
	if !l.left.Swap(true) {
		l.of.count(l.gone, -l.bytes)
	}
}

// ticket is the pool to which gRPC returns a listing when it is sent.
type ticket struct{ load *load }

// Get implements mem.BufferPool.
func (t *ticket) Get(length int) *[]byte {
	b := make([]byte, length)
	return &b
}

// Put implements mem.BufferPool.
func (t *ticket) Put(*[]byte) { t.load.leave() }
