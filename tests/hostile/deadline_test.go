package hostile

import (
	"context"
	"runtime"
	"testing"
	"weak"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/tap"

	"github.com/raftlock/raftlock/embed"
)

// slowContext is the context of a call. It stops gRPC's reader after that has started the timer of
// the deadline, and before it tells the writer of the call. A busy machine does the same.
type slowContext struct {
	context.Context
	goOn chan struct{}
}

func (s *slowContext) Done() <-chan struct{} {
	<-s.goOn
	return s.Context.Done()
}

func (s *slowContext) Err() error {
	select {
	case <-s.goOn:
		return s.Context.Err()
	default:
		return nil
	}
}

// Nothing counts a call that was reset. So gRPC must not keep it.
func TestCallThatTimesOutAtOnceIsNotKept(t *testing.T) {
	goOn, calls := make(chan struct{}), make(chan weak.Pointer[slowContext], 1)
	stall := grpc.InTapHandle(func(ctx context.Context, info *tap.Info) (context.Context, error) {
		if info.FullMethodName != acquire {
			return ctx, nil
		}
		s := &slowContext{ctx, goOn}
		calls <- weak.Make(s)
		return s, nil
	})
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", Standalone: true, DataDir: t.TempDir(), ListenClient: "127.0.0.1:0", ServerOptions: []grpc.ServerOption{stall},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	a := connect(t, &member{Member: m})
	a.call(acquire, "grpc-timeout", "1u")
	for f, err := a.ReadFrame(); err == nil && f.Header().Type != http2.FrameRSTStream; {
		f, err = a.ReadFrame()
	}
	close(goOn)
	call := <-calls
	for range 1000 {
		if !a.settle() {
			t.Fatal("the connection is closed")
		}
		if runtime.GC(); call.Value() == nil {
			return
		}
	}
	t.Error("the member keeps the call for as long as its connection")
}
