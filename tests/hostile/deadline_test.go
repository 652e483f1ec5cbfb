package hostile

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"strings"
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
	goOn <-chan struct{}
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
	a.awaitReset()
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

// A client can keep the member from confirming resets: it always stops within a frame.
// Then gRPC keeps these calls, and they must count.
func TestCallsThatTimeOutAtOnceAndAreKeptAreCounted(t *testing.T) {
	stalled := make(chan context.CancelFunc, 1)
	m := openMember(t, nil, grpc.InTapHandle(func(ctx context.Context, _ *tap.Info) (context.Context, error) {
		stall, goOn := context.WithCancel(t.Context())
		stalled <- goOn
		return &slowContext{ctx, stall.Done()}, nil
	}))
	headers := append(slices.Repeat([]string{"x-bin", strings.Repeat("A", 3000)}, 20), "grpc-timeout", "1u")
	conn, unsent := dial(t, m), new(bytes.Buffer)
	a := newAttacker(unsent, conn)
	before := inUse()
	for range 1000 {
		a.call(acquire, headers...)
		_ = a.WriteSettingsAck()
		_, _ = conn.Write(unsent.Next(unsent.Len() - 1))
		if !a.awaitReset() {
			m.mustHaveClosed(t, true)
			return
		}
		(<-stalled)()
	}
	t.Errorf("the attack has taken %d MiB, and goes on", (inUse()-before)>>20)
}

// awaitReset reports whether the server resets a call before it closes the connection.
func (a *attacker) awaitReset() bool {
	for {
		f, err := a.ReadFrame()
		if err != nil || f.Header().Type == http2.FrameRSTStream {
			return err == nil
		}
	}
}
