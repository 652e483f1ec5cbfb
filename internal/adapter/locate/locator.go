package locate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc/credentials"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/cluster/peers"
	"github.com/raftlock/raftlock/internal/cluster/startup"
)

// Config says who asks, and whom.
type Config struct {
	Name        string            // of this instance
	ClusterName string            // as the members have it
	Members     map[string]string // peer addresses by name
	// Dial opens a stream to a peer port; see raftlock.Transport.
	Dial func(ctx context.Context, addr string) (raftlock.PeerStream, error)
}

// Locator asks members where they serve clients. All methods may be called concurrently.
type Locator struct {
	cfg   Config
	names map[string]string // of the members, by peer address

	mu      sync.Mutex
	reached map[string]bool // members that have answered, at any time
	listed  bool            // the last answer had this instance's name among the members
}

// New returns a locator. It starts nothing.
func New(cfg Config) *Locator {
	l := &Locator{cfg: cfg, names: map[string]string{}, reached: map[string]bool{}}
	for name, addr := range cfg.Members {
		l.names[addr] = name
	}
	return l
}

// Endpoints are the addresses to give to client.Dial, together with Dial.
func (l *Locator) Endpoints() []string { return slices.Sorted(maps.Keys(l.names)) }

// Dial connects to a client port. addr is one of Endpoints, or a client address that a
// member has named as its leader's.
func (l *Locator) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if name, ok := l.names[addr]; ok {
		var err error
		if addr, err = l.ask(ctx, name, nil); err != nil {
			return nil, err
		}
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return located{conn, addr}, nil
}

// Survey asks all members at once, and returns those that have never answered. If report
// is set, it tells the others who these are.
func (l *Locator) Survey(ctx context.Context, report bool) (missing []string) {
	if report {
		missing = l.missing()
	}
	var all sync.WaitGroup
	for name := range l.cfg.Members {
		all.Go(func() { _, _ = l.ask(ctx, name, missing) }) // a member that fails stays missing
	}
	all.Wait()
	return l.missing()
}

// Listed reports whether the cluster has a member with this instance's name.
func (l *Locator) Listed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.listed
}

func (l *Locator) missing() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.cfg.Members)), func(name string) bool { return l.reached[name] })
}

// ask returns a member's client address.
func (l *Locator) ask(ctx context.Context, name string, missing []string) (string, error) {
	question := startup.Hello{Target: name, Client: &startup.ClientHello{Name: l.cfg.Name, Missing: missing}}
	question.ClusterName = l.cfg.ClusterName
	answer, err := l.exchange(ctx, name, &question)
	switch {
	case err != nil:
		return "", fmt.Errorf("ask member %s for its client address: %w", name, err)
	case answer.Refusal != nil:
		return "", fmt.Errorf("ask member %s for its client address: %s", name, answer.Refusal.Text)
	}
	l.mu.Lock()
	l.reached[name], l.listed = true, slices.Contains(answer.Initial, l.cfg.Name)
	l.mu.Unlock()
	if answer.ClientAddress == "" {
		return "", fmt.Errorf("member %s serves no clients: set ListenClient there", name)
	}
	return answer.ClientAddress, nil
}

func (l *Locator) exchange(ctx context.Context, name string, question *startup.Hello) (startup.Hello, error) {
	ctx, cancel := context.WithTimeout(ctx, startup.GreetLimit)
	defer cancel()
	b, err := question.Encode()
	if err != nil {
		return startup.Hello{}, err
	}
	addr := l.cfg.Members[name]
	stream, err := l.cfg.Dial(ctx, addr)
	if err != nil {
		return startup.Hello{}, err
	}
	defer func() { _ = stream.Close() }() // the answer is here, or the error that matters
	defer context.AfterFunc(ctx, func() { _ = stream.Close() })()
	if err := peers.GuardOf(stream).SpeaksFor(name, addr); err != nil {
		return startup.Hello{}, err
	}
	if err := stream.Send(b); err != nil {
		return startup.Hello{}, err
	}
	if b, err = stream.Recv(); err != nil {
		return startup.Hello{}, err
	}
	return startup.DecodeHello(b)
}

// located is a connection of Dial, with the client address that it goes to.
type located struct {
	net.Conn
	addr string
}

// Credentials checks a member's certificate against its client address. gRPC would check
// it against the endpoint, which is the peer address.
type Credentials struct {
	credentials.TransportCredentials
}

// ClientHandshake implements credentials.TransportCredentials for a connection of Dial.
func (c Credentials) ClientHandshake(ctx context.Context, _ string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, ok := raw.(located)
	if !ok {
		return nil, nil, errors.New("locate: the connection was not made by Dial")
	}
	return c.TransportCredentials.ClientHandshake(ctx, conn.addr, conn.Conn)
}

// Clone implements credentials.TransportCredentials.
func (c Credentials) Clone() credentials.TransportCredentials {
	return Credentials{c.TransportCredentials.Clone()}
}
