package lockservice

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/pb"
)

// maxUnread is how many bytes of listings may wait in a server for callers to read them.
const maxUnread = 64 << 20

// unread counts these bytes. gRPC keeps an answer until its caller takes it, which may be
// never, and one connection may have thousands of calls.
type unread struct {
	bytes    atomic.Int64
	reserved sync.Map // from a listing that is not encoded yet to its size, an int64
}

// Marshal implements encoding.CodecV2. It does not use gRPC's pool: a buffer from there can be
// 32 times as large as the answer that waits in it.
func (u *unread) Marshal(v any) (mem.BufferSlice, error) {
	answer, ok := v.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("encode an answer: %T is not a protobuf message", v)
	}
	b, err := proto.Marshal(answer)
	if err != nil {
		return nil, fmt.Errorf("encode an answer: %w", err)
	}
	if !isListing(answer) || mem.IsBelowBufferPoolingThreshold(cap(b)) {
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	u.bytes.Add(int64(len(b)) - u.takeReserved(answer))
	l := &load{bytes: int64(len(b)), of: u}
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

// keepPlain turns compression off for a listing: gRPC would free the counted bytes, and keep
// a compressed copy.
func keepPlain(ctx context.Context) {
	_ = grpc.SetSendCompressor(ctx, encoding.Identity) // it fails when the headers are sent, or the caller is gone
}

// admit returns an error when there is no room for the listing of a call. Otherwise the listing
// counts from now on. If it counted only once it is encoded, many could pass for the same room.
func (u *unread) admit(ctx context.Context, listing proto.Message) error {
	if u.bytes.Load() >= maxUnread {
		return noRoomForListing()
	}
	call, ok := grpc.ServerTransportStreamFromContext(ctx).(interface{ Context() context.Context })
	if !ok { // an interceptor has replaced ctx, so the end of the call is not known
		return nil
	}
	size := int64(proto.Size(listing))
	if !u.reserve(size) {
		return noRoomForListing()
	}
	u.reserved.Store(listing, size)
	// Marshal may never get it: the call may fail, or be on a server of the host.
	context.AfterFunc(call.Context(), func() { u.bytes.Add(-u.takeReserved(listing)) })
	return nil
}

func (u *unread) reserve(size int64) bool {
	for {
		before := u.bytes.Load()
		if before >= maxUnread {
			return false
		}
		if u.bytes.CompareAndSwap(before, before+size) {
			return true
		}
	}
}

// takeReserved returns the bytes that admit has counted for a listing, but only once.
func (u *unread) takeReserved(listing proto.Message) int64 {
	stored, _ := u.reserved.LoadAndDelete(listing)
	size, _ := stored.(int64)
	return size
}

func noRoomForListing() error {
	return statusOf(&pb.ErrorDetail{
		Code: pb.ErrorCode_RATE_LIMITED, Message: "too many listings have not been read by those who asked for them",
		Details: map[string]string{detailOutcome: outcomeNotProposed},
	})
}

// load is one listing among the bytes that are counted.
type load struct {
	bytes int64
	of    *unread
	left  atomic.Bool
}

func (l *load) leave() {
	if !l.left.Swap(true) {
		l.of.bytes.Add(-l.bytes)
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
