package grpcclient

import (
	"context"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/stats"
)

// wiretap hears from gRPC what its results do not tell: whether an attempt got
// as far as a member's connection, and how many connections stand.
type wiretap struct {
	changed func(connections int) // called in order; must not block

	mu struct {
		sync.Mutex
		connections int
	}
}

var _ stats.Handler = (*wiretap)(nil)

// sentKey finds the mark of an attempt in its context.
type sentKey struct{}

// withMark returns the context of one attempt, and what is set when a member
// may have received it. gRPC tells so before it hands the message to the
// connection; an attempt without a mark never left this process.
func withMark(ctx context.Context) (context.Context, *atomic.Bool) {
	sent := new(atomic.Bool)
	return context.WithValue(ctx, sentKey{}, sent), sent
}

// arrivingKey finds an *atomic.Bool in the context of an attempt. It is set when the
// answer begins to arrive.
type arrivingKey struct{}

func (w *wiretap) HandleRPC(ctx context.Context, event stats.RPCStats) {
	var mark any
	switch event := event.(type) {
	case *stats.OutHeader:
		mark = ctx.Value(sentKey{})
	case *stats.InHeader:
		if news, ok := ctx.Value(queueNewsKey{}).(*queueNews); ok && news.hear(event.Header) {
			return // the answer is still far
		}
		mark = ctx.Value(arrivingKey{})
	}
	if mark, ok := mark.(*atomic.Bool); ok {
		mark.Store(true)
	}
}

func (w *wiretap) HandleConn(_ context.Context, event stats.ConnStats) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch event.(type) {
	case *stats.ConnBegin:
		w.mu.connections++
	case *stats.ConnEnd:
		w.mu.connections--
	}
	w.changed(w.mu.connections)
}

func (w *wiretap) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

func (w *wiretap) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
