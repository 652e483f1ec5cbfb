package peers_test

import (
	"encoding/json"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// latecomer is a transport whose first stream for calls from each peer breaks as soon as
// the two have met. Its receiver does not get to run for a second.
type latecomer struct {
	raftlock.Transport
	mu   sync.Mutex
	seen map[string]bool
}

func (t *latecomer) Serve(accept func(raftlock.PeerStream)) error {
	return t.Transport.Serve(func(s raftlock.PeerStream) { accept(&lateStream{PeerStream: s, t: t}) })
}

type lateStream struct {
	raftlock.PeerStream
	t     *latecomer
	heard bool
	late  bool
}

func (s *lateStream) Recv() ([]byte, error) {
	b, err := s.PeerStream.Recv()
	if err != nil || s.heard {
		return b, err
	}
	s.heard = true
	var hello struct {
		Name  string
		Calls bool
	}
	if err := json.Unmarshal(b, &hello); err == nil && hello.Calls {
		s.t.mu.Lock()
		defer s.t.mu.Unlock()
		s.late = !s.t.seen[hello.Name]
		s.t.seen[hello.Name] = true
	}
	return b, nil
}

func (s *lateStream) Send(b []byte) error {
	err := s.PeerStream.Send(b)
	if s.late {
		s.late = false
		<-time.After(10 * time.Millisecond)
		_ = s.PeerStream.Close()
		<-time.After(time.Second)
	}
	return err
}

// The receiver of a stream that is broken may get to run when the next one is up already.
func TestStreamsThatComeUpInTheWrongOrder(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		network := memnet.New()
		var members []*raftlock.Node
		for _, name := range []string{"n1", "n2", "n3"} {
			n, err := raftlock.Open(raftlock.Config{
				Name: name, InitialCluster: inMemory(), Storage: raftlock.NewMemoryStorage(), Logger: slog.New(slog.DiscardHandler),
				Transport: &latecomer{Transport: network.Transport(name), seen: map[string]bool{}},
			})
			if err != nil {
				t.Fatal(err)
			}
			members = append(members, n)
			defer n.Close()
		}
		time.Sleep(5 * time.Second)
		for i, n := range members {
			pair(t, &member{name: []string{"n1", "n2", "n3"}[i], node: n}, "a")
		}
	})
}
