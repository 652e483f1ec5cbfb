package peers

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// Stream is one stream between two members; see raftlock.PeerStream.
type Stream interface {
	Send(frame []byte) error
	Recv() ([]byte, error)
	Close() error
}

// Config is what the peers of a member are made from.
type Config struct {
	Life      *lifetime.Lifetime
	Loop      *loop.Loop
	Bootstrap *startup.Bootstrap
	// Boot has the member's name, the configured addresses, and its storage.
	Boot *startup.Config
	// Stored is the members as the storage knew them at the start; nil if it knew none.
	Stored *membership.Roster
	// Dial opens a stream; see raftlock.Transport. It is nil if the member has no network.
	Dial func(ctx context.Context, addr string) (Stream, error)

	// Report returns what this member tells a peer that asks how it is.
	Report func() ([]byte, error)
	// Diagnose answers SendDiagnostics of a peer.
	Diagnose func(request []byte) ([]byte, error)
	Recorder *observe.Recorder

	ElectionTimeout time.Duration
	Readmit         bool                     // see raftlock.Config
	AddressOf       func(name string) string // see nodehooks.Hooks; it may be nil
}

// Peers is a member's way to the other members. All methods may be called concurrently,
// but only the loop adds and removes peers.
type Peers struct {
	cfg       Config
	life      *lifetime.Lifetime
	loop      *loop.Loop
	bootstrap *startup.Bootstrap

	directory atomic.Pointer[directory] // never nil
	sessions  atomic.Uint64             // numbers the streams that peers open
	incoming  incoming                  // the snapshot that is coming
	missing   missing
	suspects  suspects
	hellos    helloTurns
	idle      idleStreams
	admitting atomic.Int32 // admissions that go on
	looking   atomic.Bool  // a hello waits in lookForPlace

	readmissions readmissions

	logLimit, strangerLogLimit logLimiter
	askLogLimit                logLimiter // a stranger at a member's address chooses these texts
	certificateLogLimit        logLimiter // a stranger with a member's name can cause these

	mu      sync.Mutex
	clients map[uint64]string // where peers serve clients, by incarnation: a name can pass to another member
}

// New makes the peers of a member. There are none until addPeers.
func New(cfg Config) *Peers {
	p := &Peers{
		cfg: cfg, life: cfg.Life, loop: cfg.Loop, bootstrap: cfg.Bootstrap,
		logLimit: logLimiter{clock: cfg.Life.Clock}, strangerLogLimit: logLimiter{clock: cfg.Life.Clock},
		askLogLimit: logLimiter{clock: cfg.Life.Clock}, certificateLogLimit: logLimiter{clock: cfg.Life.Clock},
		clients: map[uint64]string{}, hellos: newHelloTurns(), readmissions: readmissions{last: map[string]time.Time{}},
		idle: idleStreams{byRoute: map[route]*idleStream{}},
	}
	p.directory.Store(&directory{roster: &membership.Roster{}})
	return p
}

// Leader returns the leader's name, and where it serves clients. Both are empty if no
// leader is known.
func (p *Peers) Leader() (name, clientAddress string) {
	lead := p.loop.Leader().Lead
	if lead == 0 {
		return "", ""
	}
	name = p.directory.Load().roster.NameOf(lead)
	return name, p.ClientAddress(name)
}

// ClientAddress is where a member serves clients; empty if that is not known.
func (p *Peers) ClientAddress(name string) string {
	if name == p.cfg.Boot.Name {
		return p.cfg.Boot.ClientAddress
	}
	m := p.directory.Load().roster.Find(name)
	if m == nil {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.clients[m.Incarnation]
}

// met notes where the sender of an accepted hello serves clients. It may be no member any more.
func (p *Peers) met(theirs *startup.Hello) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clients[theirs.Incarnation] = theirs.ClientAddress
}

// forgetClients drops the client addresses of all that are not in a roster.
func (p *Peers) forgetClients(now *membership.Roster) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.clients, func(incarnation uint64, _ string) bool {
		return !slices.ContainsFunc(now.Members, func(m membership.Member) bool { return m.Incarnation == incarnation })
	})
}

// outboxOf returns the way to the sender of a hello, or nil if that is no member. The name
// alone does not tell: the member may have been replaced since its hello was accepted.
func (p *Peers) outboxOf(theirs *startup.Hello) *outbox {
	d := p.directory.Load()
	if m := d.roster.Find(theirs.Name); m == nil || m.Incarnation != theirs.Incarnation {
		return nil
	}
	return d.byName[theirs.Name]
}

// Send implements loop.Network. It queues each peer's messages together.
func (p *Peers) Send(messages []*raftpb.Message) {
	byNode := p.directory.Load().byNode
	for len(messages) > 0 {
		to, end := messages[0].GetTo(), 1
		for end < len(messages) && messages[end].GetTo() == to {
			end++
		}
		if o := byNode[to]; o != nil {
			o.send(messages[:end])
		}
		messages = messages[end:]
	}
}

// Forward implements loop.Network.
func (p *Peers) Forward(to uint64, msgs []frame.Forward) (unsent []uint64) {
	if o := p.directory.Load().byNode[to]; o != nil {
		return o.forward(msgs)
	}
	return nil
}
