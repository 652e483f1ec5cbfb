package embed

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/adapter/localsocket"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
)

// localIdentity is the name under which Authorize and the audit log see callers at the local socket.
const localIdentity = "local.raftlock"

// servesLocalCommand reports whether the instance opens a socket for the raftlock command. A host with
// a listener of its own kind may run in virtual time, which a real socket would stop.
func (c *Config) servesLocalCommand() bool {
	_, isTCP := c.PeerListener.(*net.TCPListener)
	return c.Arbiter != nil && runtime.GOOS != "windows" && (isTCP || c.PeerListener == nil)
}

// serveLocal opens that socket. The instance works without it, so no failure ends the member.
func (a *assembly) serveLocal(served lockservice.Config) {
	const unavailable = "the raftlock command cannot find this instance by itself; give it --endpoints and the secret"
	m, log := a.Member, a.certs.log
	listener, err := localsocket.Listen(localsocket.Places())
	if err != nil {
		log.Info(unavailable, "error", err)
		return
	}
	// The command has no credentials for other instances, so it learns no addresses. This one forwards its calls.
	served.Voters, served.Leader = nil, func() (name, clientAddress string) {
		name, _ = m.core.Leader()
		return name, ""
	}
	creds := localCredentials{insecure.NewCredentials(), a.greeting(), m.core.ClusterID}
	m.local = &outlet{
		listener: connlimit.New(listener, a.cfg.Logger),
		server:   lockservice.NewServer(lockservice.New(served), nil, append(slices.Clip(a.cfg.ServerOptions), grpc.Creds(creds))...),
		served:   make(chan struct{}),
	}
	if in, ok := m.core.(joined); ok {
		localsocket.ServeOperator(m.local.server, admitOperator(served.Gate), in.ServeOperator)
	}
	go m.local.serve(func(err error) { log.Warn(unavailable, "error", err) })
}

// admitOperator asks only a policy. Without one, the socket is enough, because its user can read the data directory, too.
func admitOperator(gate *guard.Gate) func(context.Context) error {
	return func(ctx context.Context) (err error) {
		if !gate.AdmitsAll() {
			_, err = gate.Admit(ctx, guard.CallOf(ctx, localsocket.OperateMethod, nil))
		}
		return cmp.Or(errors.Unwrap(err), err) // without the code and details, which are for programs
	}
}

// greeting lacks the cluster, which can change.
func (a *assembly) greeting() localsocket.Greeting {
	cfg := a.cfg
	program, _ := os.Executable() // it only helps a person to choose
	g := localsocket.Greeting{Instance: a.Name(), Program: filepath.Base(program), Address: cmp.Or(cfg.AdvertiseClient, cfg.AdvertisePeer)}
	if cfg.ClientListener != nil {
		g.Listens = cfg.ClientListener.Addr().String()
	}
	store := arbiter.Describe(cfg.Arbiter)
	g.Arbiter, g.Location = store.Name, store.Location
	return g
}

// localCredentials greets a caller. The socket's directory has authenticated it, so Authorize and
// interceptors see it like a caller with a verified certificate.
type localCredentials struct {
	credentials.TransportCredentials
	greeting localsocket.Greeting
	cluster  func() string
}

func (c localCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c.greeting.Cluster = c.cluster()
	chain := []*x509.Certificate{{Subject: pkix.Name{CommonName: localIdentity}}}
	state := tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}
	return conn, credentials.TLSInfo{State: state}, c.greeting.Send(conn)
}

func (c localCredentials) Clone() credentials.TransportCredentials { return c }
