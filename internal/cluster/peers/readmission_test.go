package peers

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// agreeing is a stream to a peer that accepts the hello, and then says nothing.
type agreeing struct {
	silentStream
	greeted bool
	answer  chan []byte
	hold    *atomic.Pointer[chan bool] // the next dialer for raft waits for it, when it has its answer
	until   *chan bool
}

func (s *agreeing) Send(b []byte) error {
	if s.greeted {
		return nil
	}
	s.greeted = true
	h, err := bootstrap.DecodeHello(b)
	if err != nil {
		return err
	}
	if h.Frames {
		s.until = s.hold.Swap(nil)
	}
	h.Name, h.Target, h.Incarnation = h.Target, h.Name, h.Members[h.Target].Incarnation
	b, err = h.Encode()
	s.answer <- b
	return err
}

func (s *agreeing) Recv() ([]byte, error) {
	select {
	case b := <-s.answer:
		if s.until != nil {
			<-*s.until
		}
		return b, nil
	default:
		return s.silentStream.Recv()
	}
}

// A newcomer can be replaced, and admitted again with the same id. A member that is behind
// reaches it with the outbox of the first admission. That one does not get to run until the
// outbox of the second admission has its stream.
func TestOutboxOfAnEarlierAdmissionEndsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const node = 2
		var hold atomic.Pointer[chan bool]
		late := make(chan bool)
		hold.Store(&late)
		m := startMember(t, storage.NewMemoryStorage(), func(context.Context, string) (Stream, error) {
			return &agreeing{silentStream: silentStream{closed: make(chan struct{})}, answer: make(chan []byte, 1), hold: &hold}, nil
		})
		m.addN2(t)
		for _, c := range []membership.Change{{Kind: membership.Bind, Node: node}, {Kind: membership.Replace}, {Kind: membership.Bind, Node: node}} {
			m.changeN2(t, c)
		}
		m.loop.Do(func(r *replica.Replica) { r.InboundUp(node, 1, replica.Cargo{Raft: true}, command.NewestFormat) })
		connected := func() bool {
			synctest.Wait()
			up, _ := loop.LookInOrder(m.loop, func(r *replica.Replica) bool { return r.Connected(node) })
			return up
		}
		before := connected()
		close(late)
		if after := connected(); !before || !after {
			t.Errorf("the stream is up; connected before the old outbox ends: %t, after: %t", before, after)
		}
	})
}
