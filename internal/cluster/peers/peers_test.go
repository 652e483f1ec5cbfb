package peers

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// serving is an agreeing peer that tells where it serves clients.
type serving struct {
	*agreeing
	at string
}

func (s serving) Send(b []byte) error {
	if h, err := startup.DecodeHello(b); err == nil {
		h.ClientAddress = s.at
		b, _ = h.Encode() // it was just decoded
	}
	return s.agreeing.Send(b)
}

// dialServing reaches a peer that serves clients at what at says then.
func dialServing(at *atomic.Value, hold *atomic.Pointer[chan bool]) func(context.Context, string) (Stream, error) {
	return func(context.Context, string) (Stream, error) {
		address, ok := at.Load().(string)
		if !ok {
			return nil, errors.New("nobody is there")
		}
		return serving{&agreeing{silentStream: silentStream{closed: make(chan struct{})}, answer: make(chan []byte, 1), hold: hold}, address}, nil
	}
}

// changeN2 makes a change of n2, and waits until nothing moves.
func (m *testMember) changeN2(t *testing.T, c membership.Change) {
	t.Helper()
	c.Name, c.Since = "n2", m.peers.directory.Load().roster.Find("n2").Since
	if f, _ := m.loop.ChangeMembers(t.Context(), &membership.Request{Change: c}); f != nil {
		t.Error(f.Message)
	}
	synctest.Wait()
}

// n2 has answered a hello. Its outbox does not get to run until another n2 has taken the place.
func TestLateAnswerOfAReplacedMemberIsNotOfItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var at atomic.Value
		var hold atomic.Pointer[chan bool]
		late := make(chan bool)
		hold.Store(&late)
		at.Store("old:7001")
		m := startMember(t, storage.NewMemoryStorage(), dialServing(&at, &hold))
		m.addN2(t)
		m.changeN2(t, membership.Change{Kind: membership.Bind, Node: 2})
		m.changeN2(t, membership.Change{Kind: membership.Replace})
		at.Store("new:7001")
		m.changeN2(t, membership.Change{Kind: membership.Bind, Node: 3})
		close(late)
		synctest.Wait()
		if got := m.peers.ClientAddress("n2"); got != "new:7001" {
			t.Errorf("n2 serves clients at %q", got)
		}
	})
}

// A snapshot or a peer can tell of a replacement and of the successor at once. The successor
// may answer before the loop has removed the former peer.
func TestSuccessorKeepsItsClientAddressWhenTheFormerPeerGoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var at atomic.Value
		at.Store("old:7001")
		m := startMember(t, storage.NewMemoryStorage(), dialServing(&at, new(atomic.Pointer[chan bool])))
		m.addN2(t)
		m.changeN2(t, membership.Change{Kind: membership.Bind, Node: 2})
		at.Store("new:7001")
		was := m.peers.directory.Load().roster
		m.peers.AddPeers(&membership.Roster{Index: was.Index + 2, Members: []membership.Member{
			*was.Find("n1"), {Name: "n2", Since: was.Index + 1, Node: 3, Incarnation: 3, Address: "somewhere"},
		}})
		synctest.Wait()
		m.peers.RemovePeers()
		if got := m.peers.ClientAddress("n2"); got != "new:7001" {
			t.Errorf("n2 serves clients at %q", got)
		}
	})
}
