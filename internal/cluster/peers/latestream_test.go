package peers_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// callsTap is a transport whose streams for calls a test can break and hold up.
type callsTap struct {
	raftlock.Transport
	cut    atomic.Bool               // nothing can be dialed
	opened atomic.Pointer[callsEnd]  // the last stream for calls that it has opened to n1
	hold   atomic.Pointer[chan bool] // the next receiver waits for it, after its answer has left
}

type callsEnd struct {
	raftlock.PeerStream
	tap  *callsTap
	addr string // empty at the accepting end
}

func (t *callsTap) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	if t.cut.Load() {
		return nil, errors.New("cut")
	}
	s, err := t.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &callsEnd{s, t, addr}, nil
}

func (t *callsTap) Serve(accept func(raftlock.PeerStream)) error {
	return t.Transport.Serve(func(s raftlock.PeerStream) { accept(&callsEnd{s, t, ""}) })
}

func (s *callsEnd) Send(b []byte) error {
	isHello := bytes.Contains(b, []byte(`"calls":true`))
	err := s.PeerStream.Send(b)
	if isHello && s.addr == "n1" {
		s.tap.opened.Store(s)
	}
	if isHello && s.addr == "" {
		if hold := s.tap.hold.Swap(nil); hold != nil {
			<-*hold
		}
	}
	return err
}

// A CancelWait lies in a stream whose receiver does not get to run. It is repeated over the next
// stream, and its caller joins the queue again. That stream breaks, too. Then the receiver runs.
func TestStreamThatWasReplacedDoesNotCountAgain(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		network, taps, nodes := memnet.New(), map[string]*callsTap{}, map[string]*raftlock.Node{}
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		for name := range inMemory() {
			taps[name] = &callsTap{Transport: network.Transport(name)}
			n, err := raftlock.Open(raftlock.Config{
				Name: name, InitialCluster: inMemory(), Storage: raftlock.NewMemoryStorage(), Transport: taps[name], Logger: slog.New(slog.DiscardHandler),
			})
			must(n, err)
			defer n.Close()
			nodes[name] = n
		}
		time.Sleep(3 * time.Second) // all streams come up
		must(nil, nodes["n1"].TransferLeadership(t.Context(), "n1"))
		breakStream := func() {
			_ = taps["n2"].opened.Load().Close()
			time.Sleep(100 * time.Millisecond)
		}
		cl, enqueue := nodes["n2"].Client(), &client.EnqueueWaiterRequest{LockID: "a", ClientID: "me", Timeout: time.Minute}
		must(cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "holder", TTL: time.Minute}))
		must(cl.EnqueueWaiter(t.Context(), enqueue))

		hold := make(chan bool)
		taps["n1"].hold.Store(&hold)
		breakStream()
		time.AfterFunc(10*time.Millisecond, breakStream)
		must(cl.CancelWait(t.Context(), &client.CancelWaitRequest{LockID: "a", ClientID: "me"}))
		must(cl.EnqueueWaiter(t.Context(), enqueue))
		taps["n2"].cut.Store(true)
		breakStream()
		close(hold)
		time.Sleep(time.Second)

		info, err := nodes["n1"].Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
		if must(info, err); info.WaiterCount != 1 {
			t.Errorf("%d wait, although EnqueueWaiter was acknowledged last", info.WaiterCount)
		}
	})
}
