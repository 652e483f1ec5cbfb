package embed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/adapter/locate"
	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/join/tunnel"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/metrics"
)

const (
	// readyInterval is the pause between two questions whether the cluster serves.
	readyInterval = 100 * time.Millisecond
	// readyLimit bounds one such question.
	readyLimit = 2 * time.Second
	// surveyTicks is the pause between two questions to members that have never answered,
	// in ticks: 5 s by default. maxSurveyPause bounds it, so that members keep the warning.
	surveyTicks    = 100
	maxSurveyPause = 5 * time.Second
	// probeLife is how long health probes share one call to a member.
	probeLife = 200 * time.Millisecond
)

// nonMember is the core of an instance that InitialCluster does not name: a client of the members.
type nonMember struct {
	name      string
	locks     client.Client
	proxy     probed
	locator   *locate.Locator
	transport *peerwire.Transport
	log       *slog.Logger

	ready, done chan struct{}
	stop        context.CancelFunc
	running     sync.WaitGroup
	problem     atomic.Pointer[string] // why the cluster did not serve when it was last asked
	warning     atomic.Pointer[string] // why this instance should perhaps be a member
}

// isClient reports whether the configuration is that of an instance which is no member.
// Without a client port in it, the members would serve nobody: then the name is a mistake.
func (c *Config) isClient() bool {
	_, named := c.InitialCluster[c.Name]
	return !named && len(c.InitialCluster) > 0 && !c.Standalone &&
		(c.ListenClient != "" || c.ClientListener != nil || c.AdvertiseClient != "")
}

// validateClientInstance checks the configuration as a member would, so that a fault shows
// on every instance. It also refuses to leave a member's data directory unused.
func (c *Config) validateClientInstance() error {
	asMember := *c
	asMember.InitialCluster = maps.Clone(c.InitialCluster)
	asMember.InitialCluster[c.Name] = "127.0.0.1:0"
	if err := asMember.validate(); err != nil {
		return err
	}
	if owner := walstore.Owner(c.DataDir); c.InitialCluster[owner] != "" {
		return fmt.Errorf("%w: the data directory %s belongs to member %q, but Name is %q, which InitialCluster does not name: correct Name",
			raftlock.ErrWrongCluster, c.DataDir, owner, c.Name)
	}
	return nil
}

func prepareNonMember(a *assembly) error {
	defer a.closeListeners() // a client does not listen
	return a.cfg.validateClientInstance()
}

func openNonMember(a *assembly) (core, error) {
	cfg, own := a.cfg, a.certs
	r := &nonMember{name: cfg.Name, log: own.log.With("instance", cfg.Name), ready: make(chan struct{}), done: make(chan struct{})}
	r.transport = peerwire.NewDialer(own.peer, peerChecks[cfg.PeerCheck], r.log)
	a.opened = append(a.opened, r.transport)
	r.locator = locate.New(locate.Config{
		Name: cfg.Name, ClusterName: cmp.Or(cfg.ClusterName, "raftlock"), Members: maps.Clone(cfg.InitialCluster), Dial: r.transport.Dial,
	})
	options := []grpc.DialOption{grpc.WithContextDialer(r.locator.Dial)}
	source, err := cfg.dialingCertificates(r.log)
	if err != nil {
		return nil, err
	}
	if source != nil {
		options = append(options, grpc.WithTransportCredentials(locate.Credentials{TransportCredentials: source.Credentials(nil)}))
	}
	r.locks, err = tunnel.DialMembers(client.Config{
		Endpoints: r.locator.Endpoints(), RequestTimeout: cfg.RequestTimeout, DialOptions: cfg.DialOptions, Logger: cfg.Logger, Stream: cfg.Stream,
	}, options...)
	if err != nil {
		return nil, err
	}
	limits := cfg.node(nil, nil).WithDefaults().Limits
	r.proxy.Proxy = backend.Proxy{Client: r.Client(), Unchecked: cfg.Authorize == nil, TTL: limits.DefaultTTL, Wait: limits.DefaultWait, LeadTTL: limits.LeaderTTL}
	a.problem = func() (string, bool) {
		problem, fatal := own.health()
		return strings.TrimSuffix(*r.warning.Load()+"; "+problem, "; "), fatal
	}
	r.problem.Store(new("no member has answered yet"))
	r.warn(nil)
	r.log.Info("running as a non-member: InitialCluster does not list this instance", "members", slices.Sorted(maps.Keys(cfg.InitialCluster)))
	var ctx context.Context
	ctx, r.stop = context.WithCancel(context.Background())
	pause := min(surveyTicks*cmp.Or(cfg.TickInterval, maxSurveyPause), maxSurveyPause)
	r.running.Go(func() { r.awaitCluster(ctx) })
	r.running.Go(func() { r.watchMissing(ctx, pause) })
	return r, nil
}

// dialingCertificates turns the TLS of the client port into that of a client. The members
// have the same configuration, so the CAs that this instance trusts have signed theirs.
func (c *Config) dialingCertificates(log *slog.Logger) (*certs.Source, error) {
	base, files := c.ClientTLS.Clone(), c.ClientTLSFiles
	if base != nil && base.RootCAs == nil {
		base.RootCAs = base.ClientCAs
	}
	if files.CA == "" && files.Cert == c.PeerTLSFiles.Cert {
		files.CA = c.PeerTLSFiles.CA
	}
	return certs.Open(base, certs.Files(files), log)
}

// awaitCluster closes ready when a member says that it serves.
func (r *nonMember) awaitCluster(ctx context.Context) {
	logged := time.Now()
	for {
		asking, cancel := context.WithTimeout(ctx, runqueue.Stretch(readyLimit))
		_, err := r.locks.Health(asking, &client.HealthRequest{})
		cancel()
		if err == nil {
			close(r.ready)
			return
		}
		if !(clock.Clock{}).Sleep(ctx, readyInterval) {
			return
		}
		r.problem.Store(new(err.Error()))
		if time.Since(logged) >= maxSurveyPause {
			r.log.Warn("waiting for the members; check that a quorum is running and reachable", "reason", err)
			logged = time.Now()
		}
	}
}

// watchMissing warns as long as this instance may be a member that runs as a client by
// mistake. It says nothing at first: instances start one after the other.
func (r *nonMember) watchMissing(ctx context.Context, pause time.Duration) {
	missing := r.locator.Survey(ctx, false)
	for (len(missing) > 0 || r.locator.Listed()) && (clock.Clock{}).Sleep(ctx, pause) {
		if missing = r.locator.Survey(ctx, false); len(missing) > 0 {
			missing = r.locator.Survey(ctx, true)
		}
		if ctx.Err() == nil {
			r.warn(missing)
		}
	}
}

// warn sets what health says about this instance, and logs it if it is a new warning.
func (r *nonMember) warn(missing []string) {
	var advice string
	switch {
	case r.locator.Listed():
		advice = ", but the cluster has a member of this name: add it to InitialCluster, or remove that member"
	case len(missing) > 0:
		advice = fmt.Sprintf(" and has never reached member %s: if it should be that member, correct its Name", strings.Join(missing, ", "))
	}
	text := fmt.Sprintf("%q runs as a client%s", r.name, advice)
	if old := r.warning.Swap(&text); advice != "" && (old == nil || *old != text) {
		r.log.Warn("a member is missing from the cluster; check Name and InitialCluster", "why", text)
	}
}

func (r *nonMember) Client() client.Client    { return tunnel.Share(r.locks, r.name, r.log) }
func (r *nonMember) Ready() <-chan struct{}   { return r.ready }
func (r *nonMember) Done() <-chan struct{}    { return r.done }
func (r *nonMember) Err() error               { return nil }
func (r *nonMember) Name() string             { return r.name }
func (r *nonMember) Backend() backend.Backend { return &r.proxy }
func (*nonMember) Node() *raftlock.Node       { return nil }
func (*nonMember) ClusterID() string          { return "" }
func (*nonMember) Leader() (string, string)   { return anyLeader() }
func (*nonMember) listens() bool              { return false }
func (*nonMember) Drain()                     {}
func (*nonMember) IsMarkingClosed() bool      { return false }
func (*nonMember) AwaitDrains()               {}
func (*nonMember) Leave()                     {}

func (*nonMember) Metrics(context.Context) metrics.Member { return metrics.Member{Client: true} }

func (r *nonMember) httpBackend() (backend.Backend, func() (string, string)) {
	return &r.proxy, anyLeader
}

func (r *nonMember) notReady(ended error) error {
	return fmt.Errorf("no member serves: %s; %s: %w", *r.problem.Load(), *r.warning.Load(), ended)
}

// Close is called once.
func (r *nonMember) Close() error {
	defer close(r.done)
	r.stop()
	err := errors.Join(r.locks.Close(), r.transport.Close())
	r.running.Wait()
	return err
}

// probed is a backend whose health probes share their calls.
type probed struct {
	backend.Proxy

	mu     sync.Mutex
	asked  time.Time
	answer func() (*client.HealthStatus, error) // of the latest call; it waits for that call
}

// Health shares a recent call. Anybody may send probes, and each call counts against the limits
// of this instance's identity.
func (p *probed) Health(ctx context.Context, req *client.HealthRequest) (*client.HealthStatus, error) {
	p.mu.Lock()
	if time.Since(p.asked) >= probeLife {
		p.asked = time.Now()
		p.answer = sync.OnceValues(func() (*client.HealthStatus, error) { return p.Client.Health(ctx, req) })
	}
	answer := p.answer
	p.mu.Unlock()
	health, err := answer()
	if health != nil {
		health = new(*health) // the health service changes it
	}
	return health, err
}
