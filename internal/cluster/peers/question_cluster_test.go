package peers_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// dialRecorder knows the streams that its member has dialled, and not closed.
type dialRecorder struct {
	raftlock.Transport
	mu      sync.Mutex
	dialled int
	open    map[*recordedStream]bool
}

type recordedStream struct {
	raftlock.PeerStream
	by *dialRecorder
}

func (r *dialRecorder) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	stream, err := r.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &recordedStream{stream, r}
	r.dialled, r.open[s] = r.dialled+1, true
	return s, nil
}

func (s *recordedStream) Close() error {
	s.by.mu.Lock()
	delete(s.by.open, s)
	s.by.mu.Unlock()
	return s.PeerStream.Close()
}

// forget makes the recorder count from here on.
func (r *dialRecorder) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dialled, r.open = 0, map[*recordedStream]bool{}
}

func (r *dialRecorder) counts() (dialled, open int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.dialled, len(r.open)
}

// breakAll closes the streams without the knowledge of their member.
func (r *dialRecorder) breakAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for s := range r.open {
		_ = s.PeerStream.Close()
	}
}

func TestQuestionsShareAStream(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		network := memnet.New()
		wire := &dialRecorder{Transport: network.Transport("n1")}
		wire.forget()
		n1 := openServing(t, "n1", "", inMemory(), wire)
		openServing(t, "n2", "", inMemory(), network.Transport("n2"))
		n3 := openServing(t, "n3", "", inMemory(), network.Transport("n3"))
		time.Sleep(5 * time.Second) // all streams come up
		wire.forget()
		answering := func() (n int) {
			t.Helper()
			time.Sleep(500 * time.Millisecond)
			status, err := n1.Client().GetStatus(t.Context(), &client.GetStatusRequest{IncludeMembers: true})
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range status.Members {
				if m.Answers {
					n++
				}
			}
			return n
		}

		for range 30 { // longer than a peer waits for one hello
			if n := answering(); n != 3 {
				t.Fatalf("%d members answer", n)
			}
		}
		if dialled, _ := wire.counts(); dialled != 4 {
			t.Errorf("15 s of reports took %d streams, want one for each peer and 10 s", dialled)
		}

		wire.breakAll()
		if n := answering(); n != 3 {
			t.Errorf("%d members answer after their idle streams broke", n)
		}

		time.Sleep(3 * time.Second)
		if _, open := wire.counts(); open != 0 {
			t.Errorf("%d streams stay open without a question", open)
		}

		answering()
		if err := n3.Close(); err != nil {
			t.Fatal(err)
		}
		if n := answering(); n != 2 {
			t.Errorf("%d members answer after one has closed", n)
		}
	})
}
