package peerwire

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/connlimit"
)

// Config says where a Transport listens and how it encrypts.
type Config struct {
	// Listener is where peers connect. Required. New takes it over: Close
	// closes it, also when Serve was never called.
	Listener net.Listener
	// TLS is used to listen and to dial; nil means plain text. To dial, the
	// host of the address is the ServerName, unless one is set.
	TLS *certs.Source
	// Check says what a peer's certificate must name.
	Check Check
	// UntrustedBytes is how much a peer may send until the acceptor calls Trust on its
	// stream. Then its connection is closed. 0 trusts every stream at once.
	UntrustedBytes int64
	// MaxUntrusted returns how many connections may be open that are not trusted yet. It is
	// asked for each new one. With nil, only the limit on all connections applies.
	MaxUntrusted func() int

	// MaxAccepted replaces the limit on all accepted connections, unless it is 0.
	MaxAccepted int
	// Logger is told of connections that are refused and of a listener that
	// fails; nil means nobody is.
	Logger *slog.Logger
}

// limits bound what strangers at the port can cost.
type limits struct {
	// accepted is how many accepted connections may be open at a time. A
	// cluster of nine with five streams from each peer has 40.
	accepted int
	// opening is how long a connection may take to open its stream.
	opening time.Duration
	// lingering is how long after its stream's end a connection may stay, so
	// that the last frames arrive.
	lingering time.Duration
	// untrusted is Config.UntrustedBytes.
	untrusted int64
	// strangers is Config.MaxUntrusted.
	strangers func() int
}

var defaultLimits = limits{accepted: 256, opening: 10 * time.Second, lingering: time.Second}

var errForeignConn = errors.New("peerwire: the connection is not from this listener")

// Transport is a raftlock.Transport over gRPC. Close must not be called from
// within accept: it waits for it.
type Transport struct {
	listener net.Listener
	tls      *certs.Source
	check    Check
	log      *slog.Logger
	limits   limits
	server   *grpc.Server
	// accept is set by Serve, before the server runs.
	accept func(raftlock.PeerStream)

	// ctx ends when Close begins; everything that the transport started
	// ends with it.
	ctx  context.Context
	stop context.CancelFunc
	// work counts dials, the keepers of dialled streams, and the server's
	// loop. Add only under mu and while open, or within what is counted.
	work      sync.WaitGroup
	closeOnce sync.Once

	mu struct {
		sync.Mutex
		closed bool
		serves bool
		// links holds every connection; true for accepted ones.
		links    map[*link]bool
		accepted int
		// strangers are the accepted ones that are not trusted yet, the
		// oldest first.
		strangers []*link
		// warned and muted keep a port scanner from filling the log.
		warned time.Time
		muted  int
	}
}

var _ raftlock.Transport = (*Transport)(nil)

// New returns a transport that does nothing yet. On an error the listener is
// still the caller's.
func New(cfg Config) (*Transport, error) {
	return newTransport(cfg, defaultLimits)
}

// NewDialer returns a transport that only dials. Serve must not be called.
func NewDialer(source *certs.Source, check Check, logger *slog.Logger) *Transport {
	return build(Config{TLS: source, Check: check, Logger: logger}, defaultLimits)
}

func newTransport(cfg Config, limits limits) (*Transport, error) {
	if cfg.Listener == nil {
		return nil, errors.New("peerwire: Config.Listener is missing")
	}
	return build(cfg, limits), nil
}

func build(cfg Config, limits limits) *Transport {
	limits.untrusted, limits.strangers = cfg.UntrustedBytes, cfg.MaxUntrusted
	limits.accepted = cmp.Or(cfg.MaxAccepted, limits.accepted)
	t := &Transport{listener: cfg.Listener, tls: cfg.TLS, check: cfg.Check, log: cfg.Logger, limits: limits}
	if t.log == nil {
		t.log = slog.New(slog.DiscardHandler)
	}
	t.ctx, t.stop = context.WithCancel(context.Background())
	t.mu.links = make(map[*link]bool)
	creds := newAcceptorCreds(t.tls, func(remote net.Addr, err error) {
		t.warn("rejected a connection", remote, err)
	})
	t.server = grpc.NewServer(serverOptions(creds, limits)...)
	t.server.RegisterService(&serviceDesc, t)
	return t
}

// Serve begins to accept. It returns an error on a second call and after
// Close.
func (t *Transport) Serve(accept func(raftlock.PeerStream)) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.mu.closed:
		return fmt.Errorf("peerwire: serve: %w", errClosed)
	case t.mu.serves:
		return errors.New("peerwire: serve: already serving")
	}
	t.mu.serves = true
	t.accept = accept
	t.work.Go(func() {
		if err := t.server.Serve(linkListener{t.listener, t}); err != nil && !t.isClosed() {
			t.log.Error("peer listener failed, so no peer can connect; restart this member", "error", err)
		}
	})
	return nil
}

// receive is the acceptor's end of one call.
func (t *Transport) receive(call grpc.ServerStream) error {
	from, ok := peer.FromContext(call.Context())
	if !ok {
		return errForeignConn
	}
	info, ok := from.AuthInfo.(linkInfo)
	if !ok {
		return errForeignConn
	}
	if info.link.called.Swap(true) {
		return status.Error(codes.FailedPrecondition, "peerwire: a connection carries only one call")
	}
	if isCompressed(call) {
		return status.Error(codes.Unimplemented, "peerwire: frames must not be compressed")
	}
	trust := func() { t.trust(info.link) }
	if t.limits.untrusted == 0 {
		trust()
	}
	if err := call.SendHeader(nil); err != nil {
		return status.Error(codes.Unavailable, "peerwire: the stream is gone")
	}
	info.link.expireIfSilent(acceptorPingAfter + acceptorPingAnswer)
	host := cmp.Or(info.link.host, from.Addr.String()) // with the port, each error would be new to the log
	s := &stream{call: call, link: info.link, peer: host, cancel: func() {}, trust: trust}
	if shown, ok := info.AuthInfo.(credentials.TLSInfo); ok {
		s.speaksFor = func(name, addr string) error { return t.speaksFor(&shown.State, name, addr) }
	}
	t.accept(s)
	// The call may not be used once its handler has returned. The link stays
	// for a moment, so that the last frames arrive.
	s.broken.CompareAndSwap(nil, &errClosed)
	info.link.expireIn(t.limits.lingering)
	return nil
}

// isCompressed reports whether the dialler may compress its frames. gRPC would unpack them
// if any package of the process has registered the method, and UntrustedBytes counts packed bytes.
func isCompressed(call grpc.ServerStream) bool {
	stream, ok := grpc.ServerTransportStreamFromContext(call.Context()).(interface{ RecvCompress() string })
	return ok && stream.RecvCompress() != "" && stream.RecvCompress() != encoding.Identity
}

// Close breaks every stream and returns when nothing of the transport is left.
// Only what the listener's Close says can be an error.
func (t *Transport) Close() error {
	var err error
	t.closeOnce.Do(func() {
		err = t.shut()
		t.server.Stop()
		t.work.Wait()
	})
	return err
}

// shut closes everything that a goroutine of the transport may block on.
func (t *Transport) shut() error {
	t.mu.Lock()
	t.mu.closed = true
	links := make([]*link, 0, len(t.mu.links))
	for link := range t.mu.links {
		links = append(links, link)
	}
	t.mu.Unlock()

	var err error
	if t.listener != nil {
		err = t.listener.Close()
	}
	for _, link := range links {
		link.hangUp() // takes mu
	}
	t.stop() // after the links, which tell the streams' users why
	if err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("peerwire: close the listener: %w", err)
	}
	return nil
}

// enter counts a dial, unless the transport is closed.
func (t *Transport) enter() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.closed {
		return errClosed
	}
	t.work.Add(1)
	return nil
}

func (t *Transport) isClosed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.closed
}

func tuneTCP(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		// A connection without them works, it only dies more slowly.
		_ = tcp.SetKeepAliveConfig(tcpKeepAlive)
		_ = setUserTimeout(tcp, ackTimeout)
	}
}

// admit makes a link of a fresh connection, unless it is one too many.
func (t *Transport) admit(conn net.Conn, accepted bool) (*link, error) {
	tuneTCP(conn)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.mu.closed:
		return nil, errClosed
	case accepted && t.mu.accepted >= t.limits.accepted:
		return nil, fmt.Errorf("%d connections are open already", t.mu.accepted)
	}
	link := newLink(conn, t.forget)
	t.mu.links[link] = accepted
	if accepted {
		if _, plain := conn.(*net.TCPConn); plain {
			link.host = hostOf(conn)
		} else {
			link.findHost, link.finding = func() { t.findHost(link) }, make(chan struct{})
		}
		link.allowance.Store(t.limits.untrusted)
		t.mu.accepted++
		t.mu.strangers = append(t.mu.strangers, link)
	} else {
		link.host = hostOf(conn)
	}
	return link, nil
}

// hostGrace is how long findHost may keep the listener waiting. Then it is taken to wait for the peer.
const hostGrace = time.Millisecond

// findHost may wait for the peer, so it asks without the mutex.
func (t *Transport) findHost(link *link) {
	over := sync.OnceFunc(func() { close(link.finding) })
	defer over()
	defer time.AfterFunc(hostGrace, over).Stop()
	host := hostOf(link)
	t.mu.Lock()
	defer t.mu.Unlock()
	link.host = host
}

func hostOf(conn net.Conn) string {
	host, _, _ := net.SplitHostPort(connlimit.ClientAddr(conn.RemoteAddr()).String()) // empty if it has none
	return host
}

// makeRoom closes connections that are not trusted, until there is room for a new
// one: those who only connect must not keep the members out.
func (t *Transport) makeRoom() {
	room := t.limits.accepted
	if t.limits.strangers != nil {
		room = t.limits.strangers()
	}
	for oldest := t.surplus(room); oldest != nil; oldest = t.surplus(room) {
		if oldest.awaitFindHost() {
			continue // choose again: its host may show that it is a member
		}
		oldest.hangUp() // takes mu; until then, RemoteAddr may wait for the peer
		t.warn("closing an unidentified connection", oldest.RemoteAddr(), errors.New("too many are open"))
	}
}

// surplus returns the stranger that has to go for a new connection, or nil.
func (t *Transport) surplus(room int) *link {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.mu.strangers) < room && t.mu.accepted < t.limits.accepted {
		return nil
	}
	var known, others []*link
	dialled := t.dialledHosts()
	for _, l := range t.mu.strangers {
		if dialled[l.host] {
			known = append(known, l)
		} else {
			others = append(others, l)
		}
	}
	return oldestOfFlood(append(others, known...)) // of equal groups, the first one counts
}

// dialledHosts returns the hosts to which this member has connections. Members are there. mu is held.
func (t *Transport) dialledHosts() map[string]bool {
	hosts := map[string]bool{}
	for l, accepted := range t.mu.links {
		if !accepted {
			hosts[l.host] = true
		}
	}
	return hosts
}

// oldestOfFlood returns the oldest of the largest group of similar strangers. The oldest of
// all is often a member: a flood fills the port faster than a distant member shakes hands.
// Of groups of the same size, that of the host with most strangers counts.
func oldestOfFlood(strangers []*link) *link {
	type key struct {
		host  string
		heard bool
	}
	type group struct {
		oldest *link
		size   int
	}
	ofHost := map[string]int{}
	for _, l := range strangers {
		ofHost[l.host]++
	}
	groups, largest := map[key]group{}, group{}
	for _, l := range strangers {
		k := key{l.host, l.heard.Load()}
		g := group{cmp.Or(groups[k].oldest, l), groups[k].size + 1}
		groups[k] = g
		if g.size > largest.size || g.size == largest.size && ofHost[l.host] > ofHost[largest.oldest.host] {
			largest = g
		}
	}
	return largest.oldest
}

// trust lifts the limits of a stranger from a link.
func (t *Transport) trust(link *link) {
	link.allowance.Store(0)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.strangers = without(t.mu.strangers, link)
}

func without(links []*link, gone *link) []*link {
	return slices.DeleteFunc(links, func(l *link) bool { return l == gone })
}

func (t *Transport) forget(link *link) {
	t.mu.Lock()
	defer t.mu.Unlock()
	accepted, ok := t.mu.links[link]
	if ok && accepted {
		t.mu.accepted--
	}
	delete(t.mu.links, link)
	t.mu.strangers = without(t.mu.strangers, link)
}

// warn logs what a stranger can cause, at most once a second.
func (t *Transport) warn(what string, remote net.Addr, err error) {
	t.mu.Lock()
	now := time.Now()
	if now.Sub(t.mu.warned) < time.Second {
		t.mu.muted++
		t.mu.Unlock()
		return
	}
	muted := t.mu.muted
	t.mu.warned, t.mu.muted = now, 0
	t.mu.Unlock()
	why := fmt.Sprintf("%.300v", err) // it can repeat what the stranger has sent
	t.log.Warn("peer listener: "+what, "remote", remote, "error", why, "not_logged_before", muted)
}
