package embed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/adapter/instance"
	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/localclient"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
)

var (
	_ raftlock.Storage   = (*walstore.Store)(nil)
	_ raftlock.Transport = (*peerwire.Transport)(nil)
)

// closeLimit bounds Close; drainLimit is what calls that run get of it.
const (
	closeLimit = 5 * time.Second
	drainLimit = time.Second
)

// helloBytes is what a connection to the peer port may send before its hello is accepted.
// A TLS handshake and a hello take a few kilobytes.
const helloBytes = 128 << 10

// core is a node, or a client of the members.
type core interface {
	Client() client.Client
	Ready() <-chan struct{}
	Done() <-chan struct{}
	Err() error
	Close() error
}

// Member is this process's part in a cluster: a member, or a client of the members (see
// IsMember). All methods may be called concurrently.
type Member struct {
	core     core
	node     *raftlock.Node     // nil in a client, and with Join
	joined   *instance.Instance // nil without Join
	name     string
	remote   *remote // nil in a member
	peerAddr string
	page     page
	logSize  *diskGauge // nil in a client
	host     *resources // nil in a client
	service  *lockservice.Service
	api      *lockservice.Service // replaces service for APIHandler; nil without Join
	certs    *certificates
	watching sync.WaitGroup // the goroutines that watch certs and host
	outlet   *outlet        // nil when nobody is served outside of the process

	closing sync.Once
	closed  chan struct{} // closed when close has ended
	err     error         // of close; set before closed is closed
	failed  atomic.Pointer[error]
}

// Member must stay comparable: that is a part of its API.
var _ map[Member]struct{}

// Open opens a member: it recovers the data directory, listens, and begins to
// look for the other members, without waiting for them. It needs no quorum.
// Errors: a fault in cfg, which names the field, an address that cannot be
// listened on, or one around raftlock.ErrLocked, ErrCorrupt, ErrWrongCluster, ErrRemoved
// or ErrDiskLost. On an error nothing stays open.
func Open(cfg Config) (*Member, error) {
	return open(cfg, func(addr string) (net.Listener, error) { return listenSoon(context.Background(), addr) })
}

func open(cfg Config, bind listenFunc) (*Member, error) {
	cfg.setDefaults()
	if err := cfg.applySecret(); err != nil {
		return nil, closeListeners(&cfg, err)
	}
	if len(cfg.Join) > 0 {
		return openJoining(&cfg, bind)
	}
	if cfg.isClient() {
		return openClient(&cfg)
	}
	if err := cmp.Or(cfg.validate(), cfg.checkFormerInstance()); err != nil {
		return nil, closeListeners(&cfg, err)
	}
	certs, err := openCertificates(&cfg)
	if err != nil {
		return nil, closeListeners(&cfg, err)
	}
	storage, err := walstore.Open(walstore.Config{Dir: cfg.DataDir, Logger: cfg.Logger})
	if err != nil {
		return nil, closeListeners(&cfg, fmt.Errorf("open data directory: %w", err))
	}
	if err := listenClient(&cfg, bind); err != nil {
		return nil, errors.Join(closeListeners(&cfg, err), storage.Close())
	}
	transport, peers, err := listen(&cfg, certs, bind)
	if err != nil {
		return nil, errors.Join(closeListeners(&cfg, err), storage.Close())
	}
	addr, faults := peers.Addr().String(), problems{certs, peers}
	logStart(&cfg, addr)
	cfg.PeerListener = nil // the transport closes it from now on
	nodeConfig := cfg.node(storage, transport)
	host := newResources(&cfg)
	nodeConfig.Warnings = func() []string { return append(faults.warnings(), host.warnings()...) }
	if cfg.peersNeedTLS() {
		nodeConfig.Transport = loopbackOnly{transport}
	}
	node, err := raftlock.Open(nodeConfig)
	if err != nil {
		return nil, closeListeners(&cfg, err) // the node has closed its own
	}
	m := &Member{core: node, node: node, host: host, name: cfg.Name, peerAddr: addr}
	m.serve(&cfg, faults, lockservice.Config{Backend: m.backend(), Cluster: node.ClusterID, Leader: node.Leader})
	return m, nil
}

// backend returns what carries out the calls of a server.
func (m *Member) backend() backend.Backend {
	if m.joined != nil {
		return m.joined.Backend()
	}
	return localclient.BackendOf(m.node.Client())
}

// serve completes a member whose core runs.
func (m *Member) serve(cfg *Config, faults problems, served lockservice.Config) {
	certs := faults.certs
	served.Logger = cfg.Logger
	served.Problem, served.Gate, served.Memory = faults.health, cfg.gate(), cfg.Memory
	if cfg.ServeMembers {
		served.Members = membership{m}
	}
	m.closed, m.service = make(chan struct{}), lockservice.New(served)
	m.certs, m.logSize = certs, &diskGauge{measure: func() int64 { return walstore.LogBytes(cfg.DataDir) }}
	if m.joined != nil {
		m.api = cfg.joinedAPI(m.joined, served.Gate, m.service)
	}
	m.openPage(cfg, served.Gate)
	m.watching.Go(func() { certs.watch(m.Done()) })
	m.watching.Go(func() { m.host.watch(m.Done()) })
	if cfg.ClientListener != nil {
		m.outlet = newOutlet(cfg, m.service, certs)
		go m.outlet.serve(m.fail) // last: it may close the member at once
	}
}

func listen(cfg *Config, certs *certificates, bind listenFunc) (*peerwire.Transport, *peerListener, error) {
	listener := cfg.PeerListener
	if listener == nil {
		var err error
		if listener, err = bind(cfg.ListenPeer); err != nil {
			return nil, nil, fmt.Errorf("listen for peers: %w", err)
		}
	}
	peers := &peerListener{Listener: connlimit.Retry(listener, cfg.Logger)}
	accepted := 0
	if len(cfg.Join) > 0 {
		accepted = maxInstanceConns
	}
	transport, err := peerwire.New(peerwire.Config{
		Listener: peers, Logger: cfg.Logger,
		TLS: certs.peer, Check: peerChecks[cfg.PeerCheck], UntrustedBytes: helloBytes,
		MaxUntrusted: connlimit.MaxStrangers, MaxAccepted: accepted,
	})
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("listen for peers: %w", err), listener.Close())
	}
	return transport, peers, nil
}

// loopbackOnly is the transport of a member that has neither TLS nor Insecure.
type loopbackOnly struct{ *peerwire.Transport }

// BadAddress tells Node.AddMember why it must refuse an address; "" if it need not.
func (l loopbackOnly) BadAddress(addr string) string {
	if why := l.Transport.BadAddress(addr); why != "" || isLoopback(addr) {
		return why
	}
	return "needs PeerTLS: without TLS only loopback addresses are allowed (or set Insecure)"
}

// closeListeners lets go of what the member had been given, or has opened for
// its clients, and returns why.
func closeListeners(cfg *Config, why error) error {
	for _, l := range []net.Listener{cfg.PeerListener, cfg.ClientListener} {
		if l != nil {
			_ = l.Close() // why is the error that matters
		}
	}
	return why
}

// Start is Open, and waits until the member can serve. ctx bounds that wait
// only: give it a deadline, since the first start waits until all members are up. The
// error then names those that are missing, with address and reason. Beyond Open's errors
// Start returns what ended the member, such as raftlock.ErrDiskLost. On an error nothing
// stays open.
//
// Start also waits for names that DNS does not know yet, and its error says which. That
// includes the names that this member listens at, for which Open fails at once.
func Start(ctx context.Context, cfg Config) (*Member, error) {
	m, err := open(cfg, listenWhenResolved(ctx, cfg.Logger))
	if err != nil {
		return nil, err
	}
	select {
	case <-m.Ready():
		return m, nil
	case <-m.Done():
		err = m.Err()
	case <-ctx.Done():
		err = m.notReady(ctx.Err())
	}
	return nil, errors.Join(err, m.Close())
}

// notReady is the error of a start that has run into its context.
func (m *Member) notReady(ended error) error {
	if m.remote != nil {
		return fmt.Errorf("no member serves: %s; %s: %w", *m.remote.problem.Load(), *m.remote.warning.Load(), ended)
	}
	ctx, cancel := context.WithTimeout(context.Background(), drainLimit)
	defer cancel()
	health, err := m.backend().Health(ctx, &client.HealthRequest{})
	if err == nil {
		return ended // it has become ready at this moment
	}
	return fmt.Errorf("member is not ready: %s: %w", health.Message, ended)
}

// IsMember reports whether InitialCluster names this instance. If it does not, the instance
// is a client of the members: it listens nowhere, and writes nothing to DataDir. Its calls
// go over the network with the certificate of ClientTLS, and Authorize applies to them.
//
// With Join, it reports whether this instance is a voter or a learner at this moment.
func (m *Member) IsMember() bool { return m.Node() != nil }

// Name is Config.Name, or the name that an instance with Join has chosen.
func (m *Member) Name() string { return m.name }

// Client returns a client of this member, in process; see raftlock.Node.Client. In an
// instance that is no member, all callers share one client, and its Close does nothing.
//
// With Join, it is such a shared client in every role. Its holds and waits outlast a change of
// the role, and Authorize does not apply to it.
func (m *Member) Client() client.Client { return m.core.Client() }

// Node returns the node beneath. It is nil unless IsMember.
// With Join, do not keep or close it: it ends when this instance becomes a client.
func (m *Member) Node() *raftlock.Node {
	if m.joined != nil {
		return m.joined.Node()
	}
	return m.node
}

// Ready is closed when the member can serve.
func (m *Member) Ready() <-chan struct{} { return m.core.Ready() }

// Done is closed when the member has ended, by Close or by a failure.
func (m *Member) Done() <-chan struct{} { return m.core.Done() }

// Err is nil while the member runs and after Close, otherwise what ended it.
func (m *Member) Err() error {
	if err := m.failed.Load(); err != nil {
		return *err
	}
	return m.core.Err()
}

// PeerAddr is the address at which this member listens for its peers.
func (m *Member) PeerAddr() string { return m.peerAddr }

// ClientAddr is the address at which this member listens for programs that do
// not embed, empty when it does not.
func (m *Member) ClientAddr() string {
	if m.outlet == nil {
		return ""
	}
	return m.outlet.listener.Addr().String()
}

// RegisterService registers the service raftlock.RaftLock with a gRPC server of
// the host's own, before that serves. Give Config.AdvertiseClient the address of
// that server. Close ends what the service serves, and not the server: stop it
// afterwards. Before Close, GracefulStop would hang for as long as a caller waits for a lock.
// What the host should set on it, so that clients that ping every
// 30 s are not sent away, is keepalive.EnforcementPolicy{MinTime: 5 * time.Second,
// PermitWithoutStream: true}. An instance that is no member registers nothing.
// With Join, every instance registers it. While it is a client, it refuses calls, and names the leader.
//
// The member cannot limit the connections, open calls or unread answers of that server.
// A hostile client can fill its memory, so let only your programs connect.
func (m *Member) RegisterService(registrar grpc.ServiceRegistrar) {
	if m.remote == nil {
		m.service.Register(registrar)
	}
}

// HealthHandler answers HTTP requests with status 200 when this member can serve
// now, otherwise with 503, and the reason as text. An instance that is no member
// asks a member at most every 200 ms, and repeats that answer meanwhile.
func (m *Member) HealthHandler() http.Handler { return m.service.HealthHandler() }

// Close ends the member gracefully: it no longer counts as healthy, takes no new
// calls from other programs, sends those that wait in a queue to another member,
// where they keep their place, and lets the others be answered. Then it hands the
// leadership to another member, fails what is pending, and lets go of the
// listeners and the data directory. It takes at most 5 s, may be called again,
// and releases no lock: release first what you hold.
//
// With Join, a voter first waits up to LeaveTimeout for a successor, and serves meanwhile.
func (m *Member) Close() error {
	m.closing.Do(func() {
		if m.joined != nil {
			m.joined.Leave()
		}
		go func() {
			defer close(m.closed)
			m.err = m.close()
		}()
	})
	limit := time.NewTimer(closeLimit)
	defer limit.Stop()
	select {
	case <-m.closed:
		return m.err
	case <-limit.C:
		return fmt.Errorf("close: the member did not end within %v", closeLimit)
	}
}

func (m *Member) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainLimit)
	defer cancel()
	_ = m.service.Drain(ctx) // calls that are late are failed by the node
	if m.api != nil {
		_ = m.api.Drain(ctx) // likewise
	}
	err := m.core.Close()
	if m.outlet != nil {
		m.outlet.close()
	}
	m.watching.Wait()
	return err
}

// fail ends the member because of err.
func (m *Member) fail(err error) {
	m.failed.Store(&err)
	_ = m.Close() // err is what matters
}
