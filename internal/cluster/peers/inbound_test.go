package peers_test

import (
	"bytes"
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
	"github.com/raftlock/raftlock/internal/cluster/startup"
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

// A follower opens a stream to the leader, and is restarted with another client address.
// The hello on that stream arrives after those of the new process.
func TestHelloFromBeforeARestartChangesNothing(t *testing.T) {
	for name, p := range map[string]purpose{"raft": {Frames: true}, "calls": {Calls: true}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := newTrio(t)
				leader, follower := c.roles()
				p.Target = leader
				hello := c.outdatedHello(follower, p)
				wire := c.network.Transport("old")
				defer func() { _ = wire.Close() }()
				stream, err := wire.Dial(t.Context(), leader)
				if err != nil {
					t.Fatal(err)
				}
				<-time.After(time.Millisecond) // the leader accepts it
				c.restartServing(follower, "new:7001")
				<-time.After(2 * time.Second) // all streams come up
				if err := stream.Send(hello); err != nil {
					t.Fatal(err)
				}
				if _, err := stream.Recv(); err != nil {
					t.Fatalf("no answer: %v", err)
				}
				_ = stream.Close()
				<-time.After(3 * time.Second)

				if got := clientAddressAt(t, c.nodes[leader], follower); got != "new:7001" {
					t.Errorf("the leader says that %s serves clients at %q", follower, got)
				}
			})
		})
	}
}

// outdatedHello is a member's hello with another client address.
func (c *trio) outdatedHello(name string, p purpose) []byte {
	c.t.Helper()
	said, _ := c.wires[name].hellos.Load(p)
	hello, err := startup.DecodeHello(said.([]byte))
	if err != nil {
		c.t.Fatal(err)
	}
	hello.ClientAddress = "old:7001"
	b, err := hello.Encode()
	if err != nil {
		c.t.Fatal(err)
	}
	return b
}

// restartServing restarts a member. It tells its peers that it serves clients at serves.
func (c *trio) restartServing(name, serves string) {
	c.t.Helper()
	if err := c.nodes[name].Close(); err != nil {
		c.t.Fatal(err)
	}
	n, err := raftlock.Open(raftlock.Config{
		Name: name, InitialCluster: inMemory(), ClientAddress: serves, Logger: slog.New(slog.DiscardHandler),
		Storage: c.wires[name].disk.(*raftlock.MemoryStorage).Reopen(), Transport: c.network.Transport(name),
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = n.Close() })
	c.nodes[name] = n
}
