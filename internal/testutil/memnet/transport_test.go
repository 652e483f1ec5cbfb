package memnet_test

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
	"github.com/raftlock/raftlock/internal/testutil/transporttest"
)

func factory(testing.TB) transporttest.Open {
	network := memnet.New()
	fresh := 0
	return func(addr string) (raftlock.Transport, string) {
		if addr == "" {
			fresh++
			addr = fmt.Sprintf("m%d", fresh)
		}
		return network.Transport(addr), addr
	}
}

func TestContract(t *testing.T) { transporttest.Run(t, factory) }

func TestContractInBubble(t *testing.T) { transporttest.RunInBubble(t, factory) }

func TestDialHangsUntilMended(t *testing.T) {
	inBubble(t, func(t *testing.T, p *place) {
		for _, cut := range [][2]string{{"a", "b"}, {"b", "a"}} {
			p.Cut(cut[0], cut[1])
			if p.dials(t, "a", "b") {
				t.Errorf("dialled over the cut from %s to %s", cut[0], cut[1])
			}
			time.AfterFunc(time.Hour, func() { p.Mend(cut[0], cut[1]) })
			since := time.Now()
			_, _ = p.connect(t, "a", "b")
			if took := time.Since(since); took != time.Hour {
				t.Errorf("dialled after %v", took)
			}
		}
	})
}

func TestDialHangsUntilClosed(t *testing.T) {
	inBubble(t, func(t *testing.T, p *place) {
		p.Isolate("a")
		time.AfterFunc(time.Hour, func() { _ = p.members["a"].Close() })
		if s, err := p.members["a"].Dial(context.Background(), "b"); err == nil {
			t.Errorf("dialled %v", s)
		}
	})
}

// Behind a cut nobody can tell whether someone listens.
func TestDialAbsent(t *testing.T) {
	inBubble(t, func(t *testing.T, p *place) {
		if _, err := p.members["a"].Dial(t.Context(), "nobody"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("%v, want ECONNREFUSED", err)
		}
		p.Isolate("nobody")
		if p.dials(t, "a", "nobody") {
			t.Error("dialled nobody")
		}
	})
}

// A machine that loses its power says nothing, and comes back as another.
func TestPowerLossAndRestart(t *testing.T) {
	inBubble(t, func(t *testing.T, p *place) {
		fromA, _ := p.connect(t, "a", "b")
		toA, _ := p.connect(t, "b", "a")
		p.Isolate("b")
		p.crash(t, "b")
		p.start(t, "b")
		since := time.Now()
		p.Rejoin("b")
		_, _ = ends(t, fromA)
		_, _ = ends(t, toA)
		if took := time.Since(since); took != 0 {
			t.Errorf("the streams of the old b end after %v", took)
		}
		a, b := p.connect(t, "a", "b")
		send(t, a, "hello")
		receive(t, b, "hello")
	})
}

func TestOneListenerPerAddress(t *testing.T) {
	inBubble(t, func(t *testing.T, p *place) {
		second := p.Transport("a")
		if err := second.Serve(func(raftlock.PeerStream) {}); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("%v, want EADDRINUSE", err)
		}
		if err := second.Close(); err != nil { // and does not take a's address along
			t.Fatal(err)
		}
		if !p.dials(t, "b", "a") {
			t.Error("a does not listen any more")
		}
	})
}
