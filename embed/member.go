package embed

import (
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
	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/logname"
	"github.com/raftlock/raftlock/internal/call/admission"
	"github.com/raftlock/raftlock/internal/call/callctx"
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

// Member is this instance's part in a cluster, whether or not it stores the locks: see
// [Member.IsMember]. All methods may be called concurrently.
type Member struct {
	core     core
	peerAddr string
	page     page
	logSize  *diskGauge           // nil without a data directory
	host     *resources           // likewise
	service  *lockservice.Service // of the client port
	api      *lockservice.Service // of APIHandler
	apiGate  *admission.Gate
	apiShed  atomic.Uint64 // the acquires that have given up at apiGate
	certs    *certificates
	watching sync.WaitGroup // the goroutines that watch certs and host
	outlet   *outlet        // nil when nobody is served outside of the process

	wasReady atomic.Bool // ReadinessHandler has answered 200

	running atomic.Bool // from the end of Open to the call of Close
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

// Start is Open, and waits until the member can serve. ctx bounds that wait
// only: give it a deadline, since the first start waits for "raftlock init", or for all
// fixed members. The error then says what is missing. Beyond Open's errors
// Start returns what ended the member, such as raftlock.ErrDiskLost. On an error nothing
// stays open.
//
// Start also waits for names that DNS does not know yet, and its error says which. That
// includes the names that this member listens at, for which Open fails at once.
func Start(ctx context.Context, cfg Config) (*Member, error) {
	m, err := open(cfg, listenWhenResolved(ctx, logname.With(cfg.Logger, cfg.Name)))
	if err != nil {
		return nil, err
	}
	select {
	case <-m.Ready():
		return m, nil
	case <-m.Done():
		err = m.Err()
	case <-ctx.Done():
		err = m.core.notReady(ctx.Err())
	}
	return nil, errors.Join(err, m.Close())
}

// IsMember reports whether this instance stores the locks. With Join, that changes: it does so while
// it is a voter or a learner.
//
// With InitialCluster, it does so if that list names it. A non-member then listens nowhere, and
// writes nothing to DataDir. Its calls use the certificate of ClientTLS, and Authorize applies to them.
func (m *Member) IsMember() bool { return m.Node() != nil }

// Name is Config.Name, or the name that an instance with Join has chosen.
func (m *Member) Name() string { return m.core.Name() }

// Client returns the client for [client.Do] and all other lock calls.
//
// With Join, all callers share one client, and its Close does nothing. Its holds and waits outlast
// a change of the role, and Authorize does not apply to it. In the other modes, a member returns
// [raftlock.Node.Client], and a non-member a shared client.
func (m *Member) Client() client.Client { return m.core.Client() }

// Node returns the node beneath. It is nil unless IsMember.
// With Join, do not keep or close it: it ends when this instance stops being a member.
func (m *Member) Node() *raftlock.Node { return m.core.Node() }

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
// PermitWithoutStream: true}.
//
// With Join, every instance registers it, and raftlock.Discovery. A non-member forwards lock calls
// to the leader. With InitialCluster, a non-member registers nothing.
//
// The member cannot limit the connections, open calls or unread answers of that server.
// A hostile client can fill its memory, so let only your programs connect.
func (m *Member) RegisterService(registrar grpc.ServiceRegistrar) {
	if m.core.listens() {
		m.service.Register(registrar)
	}
}

// RegisterDiagnostics adds the service raftlock.Diagnostics to the server of RegisterService. Without it,
// the clients of that server cannot report nested waits or lost locks, and the command shows no history
// there. Its answers name locks and holders, so your interceptors must guard it like raftlock.RaftLock.
func (m *Member) RegisterDiagnostics(registrar grpc.ServiceRegistrar) {
	if m.core.listens() {
		m.service.RegisterDiagnostics(registrar)
	}
}

// HealthHandler answers HTTP requests with status 200 when this member can serve
// now, otherwise with 503, and the reason as text. An instance that is no member
// asks a member at most every 200 ms, and repeats that answer meanwhile.
//
// Without a quorum, it fails on all instances. For a readiness probe, see [Member.ReadinessHandler].
func (m *Member) HealthHandler() http.Handler { return m.service.HealthHandler() }

// Close ends this instance's part gracefully. With Join, a voter first waits up to LeaveTimeout for
// a successor, and serves meanwhile.
//
// Close then waits up to 3 s for releases that are under way, and for work under [client.Do],
// [client.Lead] or a mutex.Set whose context has ended. A Set also releases the names that it
// only keeps. So another instance gets those locks at once.
//
// The member then no longer counts as healthy, takes no new
// calls from other programs, sends those that wait in a queue to another member,
// where they keep their place, and lets the others be answered. Then it hands the
// leadership to another member, fails what is pending, and lets go of the
// listeners and the data directory. That takes at most 5 s. Close may be called again.
// It releases no lock itself: one whose work goes on is held until its TTL ends.
func (m *Member) Close() error {
	m.closing.Do(func() {
		m.running.Store(false)
		m.core.Leave()
		callctx.AwaitReleases(m.Client(), m.Done())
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
		return fmt.Errorf("close: the member did not shut down within %v", closeLimit)
	}
}

func (m *Member) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainLimit)
	defer cancel()
	_ = m.service.Drain(ctx) // with api; the node fails the calls that are late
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
