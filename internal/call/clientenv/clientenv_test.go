package clientenv

import (
	"io"
	"log/slog"
	"sync"
	"testing"

	"github.com/raftlock/raftlock/internal/base/clock"
)

type Client interface {
	GetLockInfo()
	io.Closer
}

type base struct {
	Client
	clock  clock.Clock
	logger *slog.Logger
}

func (b *base) Clock() clock.Clock   { return b.clock }
func (b *base) InstanceName() string { return "web-1" }
func (b *base) Logger() *slog.Logger { return b.logger }

type plain struct{ Client }

type nested struct {
	io.Writer
	*plain
}

type renamed struct {
	Client
	name string
}

func (r renamed) InstanceName() string { return r.name }

func TestLookupsFollowEmbeddedClients(t *testing.T) {
	b := &base{clock: clock.NewWarp().Clock(), logger: slog.Default()}
	for _, c := range []Client{b, plain{b}, &plain{plain{b}}, &nested{Writer: io.Discard, plain: &plain{b}}, renamed{b, ""}} {
		if Clock(c) != b.clock || Instance(c) != "web-1" || !Logger(c, nil).Enabled(t.Context(), slog.LevelWarn) {
			t.Errorf("%T hides its client", c)
		}
	}
	if got := Instance(plain{renamed{b, "own"}}); got != "own" {
		t.Errorf("the name is %q, want that of the outer client", got)
	}
}

func TestClientUnderAMutexIsNotRead(t *testing.T) {
	b := &base{logger: slog.Default()}
	redialing := &struct {
		mu sync.RWMutex
		Client
	}{Client: b}
	var swap sync.WaitGroup
	defer swap.Wait()
	swap.Go(func() {
		redialing.mu.Lock()
		defer redialing.mu.Unlock()
		redialing.Client = plain{b}
	})
	if Instance(redialing) != "" {
		t.Error("the field was read without its mutex")
	}
	if !Logger(redialing, b).Enabled(t.Context(), slog.LevelWarn) {
		t.Error("the wrapper hides the logger")
	}
}

func TestLookupsEndWithoutAClient(t *testing.T) {
	cycle := new(plain)
	cycle.Client = cycle
	for _, c := range []any{nil, 7, plain{}, (*plain)(nil), &nested{}, cycle} {
		if Clock(c) != (clock.Clock{}) || Instance(c) != "" || Logger(c, nil).Enabled(t.Context(), slog.LevelInfo) {
			t.Errorf("%T has an environment", c)
		}
	}
}

func TestLogKeepsTheFirstClientThatACallReaches(t *testing.T) {
	ctx, outer := WithLog(t.Context(), nil)
	ctx, inner := WithLog(ctx, nil)
	Reached(ctx, &base{logger: slog.Default()})
	Reached(ctx, &base{})
	if !outer.Logger().Enabled(ctx, slog.LevelWarn) || !inner.Logger().Enabled(ctx, slog.LevelWarn) {
		t.Error("a log has no logger")
	}
}

func BenchmarkLookupBehindWrappers(b *testing.B) {
	var c Client = &nested{plain: &plain{new(base)}}
	for b.Loop() {
		Clock(c)
	}
}
