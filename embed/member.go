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
	"github.com/raftlock/raftlock/internal/serve/graceful"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
)

var (
	_ raftlock.Storage   = (*walstore.Store)(nil)
	_ raftlock.Transport = (*peerwire.Transport)(nil)
)

// closeLimit bounds the last steps of Close.
const closeLimit = 5 * time.Second

// A Member is a running instance of a lock cluster. Despite the name, it may be a non-member, which
// stores no locks; see [Member.IsMember]. It is safe for concurrent use.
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
	scratch  *walstore.Scratch // nil if DataDir was given
	watching sync.WaitGroup    // the goroutines that watch certs and host
	outlet   *outlet           // nil when nobody is served outside of the process
	local    *outlet           // for the raftlock command; may be nil

	wasReady atomic.Bool // ReadinessHandler has answered 200

	running atomic.Bool // from the end of Open to the call of Close
	closing sync.Once
	closed  chan struct{} // closed when close has ended
	err     error         // of close; set before closed is closed
	failed  atomic.Pointer[error]
}

// Member must stay comparable: that is a part of its API.
var _ map[Member]struct{}

// Open starts an instance without waiting for a quorum. It loads the data directory, opens the
// listeners, and connects to the other members in the background.
//
// Unlike [Run], Open does not read the environment. To use the RAFTLOCK_ variables, call [Config.FillFromEnv] first.
//
// Open returns an error if a field of cfg is invalid, which the error names, or if it cannot listen
// on an address. The error may also wrap [raftlock.ErrLocked], [raftlock.ErrCorrupt],
// [raftlock.ErrWrongCluster], [raftlock.ErrRemoved] or [raftlock.ErrDiskLost]. If Open fails, it
// leaves nothing open.
func Open(cfg Config) (*Member, error) {
	return open(cfg, func(addr string) (net.Listener, error) { return listenSoon(context.Background(), addr) })
}

// Start is like [Open], but waits until the instance can serve calls. ctx limits only this wait.
// Give it a deadline: a new cluster may wait for its arbiter, "raftlock init", or all fixed members. With an
// arbiter, allow at least 20 s. After a crash of all instances, starts may fail for about 100 s. If
// ctx is done first, the error says what is missing. If the member fails during the wait, Start
// returns the cause, such as [raftlock.ErrDiskLost]. If Start fails, it leaves nothing open.
//
// Unlike [Run], Start does not read the environment. To use the RAFTLOCK_ variables, call [Config.FillFromEnv] first.
//
// Start also waits for host names that do not resolve yet, and lists them in its error. This
// includes the instance's own listen addresses, for which Open fails immediately.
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

// IsMember reports whether this instance stores the locks. With automatic membership, that is true
// while it is a voter or a learner, so the result can change.
//
// With InitialCluster, it is true if the instance is listed there. A non-member opens no ports, and
// writes nothing to DataDir. Its calls use the certificate of ClientTLS, and Authorize applies to
// them.
func (m *Member) IsMember() bool { return m.Node() != nil }

// Name returns Config.Name, or the generated name if that is empty.
func (m *Member) Name() string { return m.core.Name() }

// Client returns the client for [client.Do] and all other lock calls.
//
// With automatic membership, all callers share one client, and its Close does nothing. Its locks
// and pending acquires survive a change of the instance's role, and Authorize does not apply to it.
// On a member, the first attempt of a call goes to its own node, without gRPC.
// With InitialCluster or Standalone, Client returns [raftlock.Node.Client] on a member, and one shared
// client on a non-member.
func (m *Member) Client() client.Client { return m.core.Client() }

// Node returns the underlying node, or nil if this instance is not a member. With automatic membership,
// do not retain or close it: it shuts down when the instance stops being a member.
func (m *Member) Node() *raftlock.Node { return m.core.Node() }

// Ready returns a channel that is closed once the instance can serve calls. With automatic membership,
// the voters must also have dialled it, unless it has called [Member.Leave].
func (m *Member) Ready() <-chan struct{} { return m.core.Ready() }

// Done returns a channel that is closed when the member has been closed or has failed.
func (m *Member) Done() <-chan struct{} { return m.core.Done() }

// Err returns the error that caused the member to fail. It returns nil while the member is running,
// and after a normal Close.
func (m *Member) Err() error {
	if err := m.failed.Load(); err != nil {
		return *err
	}
	return m.core.Err()
}

// PeerAddr returns the address on which the member listens for peers.
func (m *Member) PeerAddr() string { return m.peerAddr }

// ClientAddr returns the address on which the member listens for remote clients, or "" if there is
// none.
func (m *Member) ClientAddr() string {
	if m.outlet == nil {
		return ""
	}
	return m.outlet.listener.Addr().String()
}

// RegisterService registers the service raftlock.RaftLock on your own gRPC server. Call it before
// the server starts, and set Config.AdvertiseClient to the server's address. Clients ping every
// 30 s, so configure the server with keepalive.EnforcementPolicy{MinTime: 5 * time.Second,
// PermitWithoutStream: true}, or it will disconnect them.
//
// [Member.Close] ends the service's calls, but does not stop the server. Stop the server after
// Close, because GracefulStop blocks while any caller is waiting for a lock. With automatic membership,
// each remote Go client also keeps a call of raftlock.Discovery open, for 3 s at a time.
//
// With automatic membership, every instance registers the service, along with raftlock.Discovery, and
// a non-member forwards lock calls to the leader. With InitialCluster, a non-member registers nothing.
//
// The member cannot limit your server's connections, open calls or unread responses. A hostile
// client can exhaust its memory, so allow only trusted programs to connect.
func (m *Member) RegisterService(registrar grpc.ServiceRegistrar) {
	if m.core.listens() {
		m.service.Register(registrar)
	}
}

// RegisterDiagnostics adds the service raftlock.Diagnostics to the server that you passed to
// [Member.RegisterService]. Without it, the clients of that server cannot report nested waits or
// lost locks, and the raftlock command shows no history through it. Its responses contain the names
// of locks and holders, so your interceptors must protect it like raftlock.RaftLock.
func (m *Member) RegisterDiagnostics(registrar grpc.ServiceRegistrar) {
	if m.core.listens() {
		m.service.RegisterDiagnostics(registrar)
	}
}

// HealthHandler returns a handler that responds with status 200 if the instance can currently grant
// locks, and otherwise with 503 and the reason in plain text. A non-member gets the result from a
// member, and caches it for 200 ms.
//
// It fails on all instances without a quorum, and while a recovery or a takeover pauses all locks. For a
// readiness probe, see [Member.ReadinessHandler] and [Member.ServingHandler].
func (m *Member) HealthHandler() http.Handler { return m.service.HealthHandler() }

// ServingHandler is like [Member.HealthHandler], but passes while all locks pause. Use it for a load balancer
// in front of the lock API: holders must still release their locks then, and an operator may end the pause.
func (m *Member) ServingHandler() http.Handler { return m.service.ProbeHandler(lockservice.Serves) }

// Leave hands this instance's vote to another, and returns when that is done, or after LeaveTimeout.
// The member keeps serving until Close, but does not become a voter again. With fixed members,
// Leave does nothing. With an arbiter, the last voter waits only for a successor that it knows of.
//
// Call it as soon as the shutdown begins, so that the cluster keeps its quorum if the process is killed
// while it finishes its work. [Run] does that. With Open or Start, write:
//
//	context.AfterFunc(ctx, member.Leave)
//
// An instance that calls Leave at its start never votes or takes over, which suits a developer's machine.
func (m *Member) Leave() { m.core.Leave() }

// Close shuts the instance down gracefully, by [the rule by which all work ends]. It does what
// [Member.Leave] does, and waits for the runs of jobs, and for work under a lock whose context has ended.
// By default, they have 20 s from the call of Close, or from the end of the context of [Run].
// Close cancels no other work, so end its context first.
//
// If all instances stop together, the last voter then serves until the others have come this far, too.
// For one that has only called Leave, it waits until LeaveTimeout has passed since that call.
//
// Next, the member reports itself as unhealthy, and rejects new remote calls. It redirects waiting
// callers to another member, where they keep their queue positions, and lets other calls finish.
// Finally, it transfers the leadership, fails any remaining calls, and closes the listeners and the
// data directory. These steps take at most 5 s. Only the last voter can need up to 15 s more, to store its
// state in an arbiter that is slow.
//
// Close does not release locks that are still in use; they expire with their TTL. It is safe to
// call Close more than once.
//
// [the rule by which all work ends]: https://github.com/raftlock/raftlock/blob/main/docs/guides/locks.md#how-work-ends
func (m *Member) Close() error {
	m.closing.Do(func() {
		m.running.Store(false)
		graceful.AwaitWork(m.core)
		go func() {
			defer close(m.closed)
			m.err = m.close()
		}()
	})
	limit := time.NewTimer(closeLimit)
	defer limit.Stop()
	for waitsForArbiter := false; ; {
		select {
		case <-m.closed:
			return m.err
		case <-limit.C:
		}
		hasWaited := waitsForArbiter // so the steps after that get a second, too
		if waitsForArbiter = m.core.IsMarkingClosed(); !waitsForArbiter && !hasWaited {
			return fmt.Errorf("close: the member did not shut down within %v", closeLimit)
		}
		limit.Reset(time.Second)
	}
}

func (m *Member) close() error {
	err := graceful.End(m.core, m.service) // with api
	if m.outlet != nil {
		m.outlet.close()
	}
	if m.local != nil {
		m.local.close()
	}
	m.watching.Wait()
	if m.scratch != nil {
		err = errors.Join(err, m.scratch.Close())
	}
	return err
}

// fail ends the member because of err.
func (m *Member) fail(err error) {
	m.failed.Store(&err)
	_ = m.Close() // err is what matters
}
