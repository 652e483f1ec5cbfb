package lockservice

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
)

// maxUnread is how many bytes of listings may wait in a server for callers to read them.
// One caller leaves a quarter to the others. Its listings can stay for minutes after it has
// gone, until the garbage is collected.
const maxUnread = 64 << 20

// unread counts these bytes. gRPC keeps an answer until its caller takes it, which may be
// never, and one connection may have thousands of calls.
type unread struct {
	limit    int64
	reserved sync.Map // from a listing that is not encoded yet to its *load

	mu       sync.Mutex
	bytes    int64
	byCaller map[string]int64 // by guard.NameOf; "" has no limit of its own
}

func newUnread(memory int64) *unread {
	return &unread{limit: min(maxUnread, cmp.Or(memory/16, maxUnread)), byCaller: map[string]int64{}}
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
	l := u.takeReserved(answer)
	l.resize(int64(len(b)))
	token := &ticket{load: l}
	runtime.AddCleanup(token, (*load).leave, l) // gRPC forgets to free some when a connection breaks
	return mem.BufferSlice{mem.NewBuffer(&b, token)}, nil
}

// isListing is false for a lock without lists. A read that asks for none is never refused.
// If it counted, one caller could take the room of all.
func isListing(answer proto.Message) bool {
	if one, ok := answer.(*pb.GetLockInfoResponse); ok {
		return len(one.GetLockInfo().GetWaitersInfo()) > 0 || len(one.GetLockInfo().GetHolders()) > 0
	}
	_, page := answer.(*pb.GetLocksResponse)
	_, history := answer.(*pb.History)
	return page || history
}

// keepPlain turns compression off for a listing: gRPC would free the counted bytes, and keep
// a compressed copy.
func keepPlain(ctx context.Context) {
	_ = grpc.SetSendCompressor(ctx, encoding.Identity) // it fails when the headers are sent, or the caller is gone
}

// admit returns an error when there is no room for the listing of a call. Otherwise the listing
// counts from now on. If it counted only once it is encoded, many could pass for the same room.
func (u *unread) admit(ctx context.Context, listing proto.Message) error {
	l := &load{caller: guard.NameOf(ctx), of: u}
	if !l.reserve(int64(proto.Size(listing))) {
		return u.noRoom()
	}
	call, ok := grpc.ServerTransportStreamFromContext(ctx).(interface{ Context() context.Context })
	if !ok { // an interceptor has replaced ctx, so the end of the call is not known
		l.leave()
		return nil
	}
	u.reserved.Store(listing, l)
	// Marshal may never get it: the call may fail, or be on a server of the host.
	context.AfterFunc(call.Context(), func() { u.takeReserved(listing).leave() })
	return nil
}

// takeReserved returns the load that admit has counted for a listing, but only once.
// Otherwise it returns an empty one.
func (u *unread) takeReserved(listing proto.Message) *load {
	stored, _ := u.reserved.LoadAndDelete(listing)
	if l, ok := stored.(*load); ok {
		return l
	}
	return &load{of: u}
}

func (u *unread) noRoom() error {
	return rateLimited("too many listings have not been read by those who asked for them: "+
		"the limit is %d MiB (a sixteenth of Memory or --memory, at most %d MiB)", u.limit>>20, maxUnread>>20)
}

// load is one listing among the bytes that are counted.
type load struct {
	caller string
	of     *unread
	bytes  int64 // belongs to of.mu
}

// reserve is resize, unless the room of all or of the caller is used up.
func (l *load) reserve(bytes int64) bool {
	u := l.of
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.bytes >= u.limit || l.caller != "" && u.byCaller[l.caller] >= u.limit*3/4 {
		return false
	}
	l.count(bytes)
	return true
}

func (l *load) resize(bytes int64) {
	l.of.mu.Lock()
	defer l.of.mu.Unlock()
	l.count(bytes)
}

// leave may be called twice.
func (l *load) leave() { l.resize(0) }

// count needs of.mu.
func (l *load) count(bytes int64) {
	u, more := l.of, bytes-l.bytes
	l.bytes = bytes
	u.bytes += more
	if u.byCaller[l.caller] += more; u.byCaller[l.caller] == 0 {
		delete(u.byCaller, l.caller)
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
