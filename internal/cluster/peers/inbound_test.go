package peers_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// trio is three members with empty disks on a network in memory.
type trio struct {
	t       *testing.T
	network *memnet.Network
	nodes   map[string]*raftlock.Node
	wires   map[string]*wiretap
}

func newTrio(t *testing.T) *trio {
	c := &trio{t: t, network: memnet.New(), nodes: map[string]*raftlock.Node{}, wires: map[string]*wiretap{}}
	for _, name := range []string{"n1", "n2", "n3"} {
		c.open(name, raftlock.NewMemoryStorage())
	}
	for _, n := range c.nodes {
		<-n.Ready()
	}
	<-time.After(time.Second) // all streams come up
	return c
}

// open starts a member. It cannot dial the addresses in blocked.
func (c *trio) open(name string, disk raftlock.Storage, blocked ...string) *raftlock.Node {
	c.t.Helper()
	w := &wiretap{Transport: c.network.Transport(name), disk: disk}
	for _, addr := range blocked {
		w.blocked.Store(addr, true)
	}
	n, err := raftlock.Open(raftlock.Config{
		Name: name, InitialCluster: map[string]string{"n1": "n1", "n2": "n2", "n3": "n3"},
		Storage: disk, Transport: w, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = n.Close() })
	c.nodes[name], c.wires[name] = n, w
	return n
}

// roles names the leader and a follower.
func (c *trio) roles() (leader, follower string) {
	c.t.Helper()
	leader, _ = c.nodes["n1"].Leader()
	if leader == "" {
		c.t.Fatal("there is no leader")
	}
	if leader == "n3" {
		return leader, "n2"
	}
	return leader, "n3"
}

// wiretap is a member's transport. It keeps the hellos that the member says.
type wiretap struct {
	raftlock.Transport
	disk    raftlock.Storage
	blocked sync.Map // addresses that cannot be dialled
	stalled sync.Map // address → a channel; Send waits until that is closed
	hellos  sync.Map // purpose → the last hello
}

// purpose is what a hello says that its stream is for.
type purpose struct {
	Target        string
	Frames, Calls bool
}

func (w *wiretap) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	if _, blocked := w.blocked.Load(addr); blocked {
		return nil, errors.New("blocked")
	}
	s, err := w.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &tappedStream{PeerStream: s, w: w, addr: addr}, nil
}

type tappedStream struct {
	raftlock.PeerStream
	w       *wiretap
	addr    string
	greeted bool
}

func (s *tappedStream) Send(b []byte) error {
	if p := (purpose{}); !s.greeted && json.Unmarshal(b, &p) == nil {
		s.greeted = true
		s.w.hellos.Store(p, append([]byte(nil), b...))
	} else if until, ok := s.w.stalled.Load(s.addr); ok {
		<-until.(chan struct{})
	}
	return s.PeerStream.Send(b)
}

// repeatHello opens a stream with the last hello that a member has said for a purpose.
func (c *trio) repeatHello(from string, p purpose) raftlock.PeerStream {
	c.t.Helper()
	hello, ok := c.wires[from].hellos.Load(p)
	if !ok {
		c.t.Fatalf("%s has said no hello for %+v", from, p)
	}
	earlier := c.network.Transport(fmt.Sprint("earlier ", from, p))
	c.t.Cleanup(func() { _ = earlier.Close() })
	s, err := earlier.Dial(c.t.Context(), p.Target)
	if err == nil {
		err = s.Send(hello.([]byte))
	}
	if err == nil {
		_, err = s.Recv()
	}
	if err != nil {
		c.t.Fatal(err)
	}
	synctest.Wait()
	return s
}

// requireService fails unless a wait at a member is granted, and the member and the
// leader count all members as up.
func (c *trio) requireService(name string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
	defer cancel()
	cl := c.nodes[name].Client()
	for _, owner := range []string{"first", "second"} {
		if _, err := cl.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: owner, TTL: time.Second, Wait: true}); err != nil {
			c.t.Fatalf("at %s: %v", name, err)
		}
	}
	for at, n := range c.nodes {
		members, err := n.Members(ctx)
		if err != nil {
			c.t.Fatalf("at %s: %v", at, err)
		}
		for _, m := range members {
			if m.NodeID != 0 && !m.Up {
				c.t.Errorf("%s counts %s as down", at, m.Name)
			}
		}
	}
}

// A stream that a member has given up, or that it opened before a restart, may arrive
// after its present one. Then it ends, or stays silent. The present one must not be
// lost for good.
func TestLastStreamOfAnEarlierLife(t *testing.T) {
	for _, at := range []string{"leader", "follower"} {
		for _, carries := range []string{"calls", "raft"} {
			for _, then := range []string{"ends", "is silent"} {
				t.Run(fmt.Sprintf("%s at the %s %s", carries, at, then), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { streamArrivesLate(t, at == "leader", carries == "calls", then == "ends") })
				})
			}
		}
	}
}

func streamArrivesLate(t *testing.T, atLeader, calls, ends bool) {
	c := newTrio(t)
	leader, follower := c.roles()
	from, to := leader, follower
	if atLeader {
		from, to = follower, leader
	}
	s := c.repeatHello(from, purpose{Target: to, Frames: !calls, Calls: calls})
	if ends {
		_ = s.Close()
	}
	<-time.After(time.Second)
	c.requireService(follower)
	if now, _ := c.roles(); now != leader {
		t.Errorf("%s leads instead of %s", now, leader)
	}
}

// The stream to a replaced member breaks while its last messages are sent. Its address
// is the new member's by then, who would take a new stream for the leader's present one.
func TestRemovedPeerIsNotDialedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t)
		leader, follower := c.roles()
		stall := make(chan struct{})
		c.wires[leader].stalled.Store(follower, stall)
		time.Sleep(200 * time.Millisecond) // a heartbeat hangs in Send
		_ = c.nodes[follower].Close()
		err := c.nodes[leader].ReplaceMember(t.Context(), follower)
		close(stall)
		if err != nil {
			t.Fatal(err)
		}
		var streams atomic.Int32
		successor := c.network.Transport(follower)
		defer successor.Close()
		err = successor.Serve(func(s raftlock.PeerStream) {
			var p purpose
			if hello, err := s.Recv(); err == nil && json.Unmarshal(hello, &p) == nil && (p.Frames || p.Calls) {
				streams.Add(1)
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if n := streams.Load(); n > 0 {
			t.Errorf("%d streams were opened to a member that was replaced", n)
		}
	})
}
