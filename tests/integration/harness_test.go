package integration_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// Short names for the shared harness.
const (
	tick     = clustertest.Tick
	beat     = clustertest.Beat
	election = clustertest.Election
	late     = clustertest.Late
	longTTL  = clustertest.LongTTL
	// usualTTL is the default. With an arbiter, a longer one waits for a write of its record.
	usualTTL = 30 * time.Second
)

type outcome = clustertest.Outcome

var (
	bubble          = clustertest.Bubble
	eachMachine     = clustertest.EachMachine
	stubborn        = clustertest.Stubborn
	follower        = clustertest.Follower
	checkNoWarnings = clustertest.CheckNoWarnings
	limit           = clustertest.Limit
	yield           = clustertest.Yield
	noRetries       = clustertest.NoRetries
	take            = clustertest.Take
	hold            = clustertest.Hold
	give            = clustertest.Give
	releaseOf       = clustertest.ReleaseOf
	look            = clustertest.Look
	queueOf         = clustertest.QueueOf
	waiting         = clustertest.Waiting
	ended           = clustertest.Ended
	granted         = clustertest.Granted
	stillWaits      = clustertest.StillWaits
	wantError       = clustertest.WantError
	wantDetail      = clustertest.WantDetail
	within          = clustertest.Within
)

// everyBeat has the members of a bubble tick as in production. Use it where idle time is the
// subject. "make race" ignores it: there each heartbeat costs ten times as much.
func everyBeat() testcluster.Option {
	return testsize.Raced(func(*testcluster.Cluster) {}, clustertest.WithoutRest())
}

// place is where a client stands.
type place struct {
	name string
	opts []testcluster.Option
	// members is how many members the client was told of.
	members int
	// dial makes the client; leader and follower are numbers of members.
	dial func(t *testing.T, c *testcluster.Cluster, leader, follower int) client.Client
}

// The names of the places with Join. The last three have an arbiter, too.
const (
	joinLeader      = "Join, leader"
	joinFollower    = "Join, follower"
	joinNonVoter    = "Join, no vote"
	balanced        = "behind a balancer"
	arbiterLeader   = "arbiter, leader"
	arbiterFollower = "arbiter, follower"
	arbiterNonVoter = "arbiter, no vote"
)

func (p place) is(names ...string) bool { return slices.Contains(names, p.name) }

func (p place) joins() bool { return p.votes() || p.is(joinNonVoter, arbiterNonVoter, balanced) }

// votes reports whether the client is that of a voter with Join. It shares that member's faults:
// it ends with a crash, and a partition cuts it off, too.
func (p place) votes() bool { return p.is(joinLeader, joinFollower, arbiterLeader, arbiterFollower) }

// places are the places that each test tries: all in a long run. What a client goes through at the
// others, it goes through at one of these too. A place with Join costs ten times as much as another,
// so a default run has only the commonest one.
func places(t *testing.T) []place {
	raced := []string{"follower", "remote over TLS", arbiterFollower, balanced}
	usual := []string{"leader", "remote over TLS", arbiterFollower}
	full := append([]string{"follower", "remote, follower, unary", joinLeader, joinFollower, joinNonVoter, balanced}, usual...)
	return testsize.Pick(placesNamed(t, testsize.Raced(raced, testsize.Less(usual, full))...), allPlaces(t))
}

// allPlaces are all the places that a client can have: every behaviour is the same
// there. At the follower the members send every heartbeat, so each test does that once.
func allPlaces(t *testing.T) []place {
	server, trust := mutualTLS(t)
	join, arbiter := []testcluster.Option{clustertest.WithJoin()}, []testcluster.Option{clustertest.WithArbiter()}
	return []place{
		{"leader", nil, 1, func(_ *testing.T, c *testcluster.Cluster, leader, _ int) client.Client { return c.ClientOn(leader) }},
		{"follower", []testcluster.Option{everyBeat()}, 1, func(_ *testing.T, c *testcluster.Cluster, _, follower int) client.Client {
			return c.ClientOn(follower)
		}},
		{"remote, all members, unary", grpcOnly(), 3, func(t *testing.T, c *testcluster.Cluster, _, _ int) client.Client {
			return remoteBy(t, c, client.StreamOff, nil, 0, 1, 2)
		}},
		{"remote, leader", grpcOnly(), 1, func(t *testing.T, c *testcluster.Cluster, leader, _ int) client.Client {
			return streaming(t, remote(t, c, nil, leader))
		}},
		{"remote, follower, unary", grpcOnly(), 1, func(t *testing.T, c *testcluster.Cluster, _, follower int) client.Client {
			return remoteBy(t, c, client.StreamOff, nil, follower)
		}},
		{"remote over TLS", []testcluster.Option{clustertest.WithTLS(server)}, 3, func(t *testing.T, c *testcluster.Cluster, _, _ int) client.Client {
			return streaming(t, remote(t, c, trust, 0, 1, 2))
		}},
		{joinLeader, join, 3, atLeader},
		{joinFollower, join, 3, atFollower},
		{joinNonVoter, join, 3, atNonVoter},
		{arbiterLeader, arbiter, 3, atLeader},
		{arbiterFollower, arbiter, 3, atFollower},
		{arbiterNonVoter, arbiter, 3, atNonVoter},
		{balanced, slices.Concat(join, grpcOnly()), 1, func(t *testing.T, c *testcluster.Cluster, _, _ int) client.Client {
			hooks := clusterhooks.Of(c) // the longest way: through an instance that forwards each call
			return streaming(t, clustertest.NewBalancer(hooks.Connect, hooks.ServeNonVoter()).Dial(t, c.ClientConfig()))
		}},
	}
}

func atLeader(t *testing.T, c *testcluster.Cluster, leader, _ int) client.Client {
	return streaming(t, clusterhooks.Of(c).JoinClient(leader))
}

func atFollower(t *testing.T, c *testcluster.Cluster, _, follower int) client.Client {
	return streaming(t, clusterhooks.Of(c).JoinClient(follower))
}

func atNonVoter(t *testing.T, c *testcluster.Cluster, _, _ int) client.Client {
	return streaming(t, clusterhooks.Of(c).NonVoterClient())
}

func grpcOnly() []testcluster.Option { return []testcluster.Option{testcluster.WithGRPC()} }

// remote is a client of the network that was told of some members.
func remote(t *testing.T, c *testcluster.Cluster, trust *tls.Config, members ...int) client.Client {
	t.Helper()
	return remoteBy(t, c, client.StreamOn, trust, members...)
}

// streaming has a client open its stream to the leader. Its first calls are unary ones.
// These are refused before they reach the log.
func streaming(t *testing.T, cl client.Client) client.Client {
	t.Helper()
	for range 2 { // the first one finds the leader
		_, err := cl.Renew(t.Context(), &client.RenewRequest{LockID: "none", ClientID: "none", NewTTL: -1})
		wantError(t, err, client.ErrInvalidTTL, pb.ErrorCode_INVALID_TTL)
		synctest.Wait()
	}
	if m := cl.GetMetrics(); m != nil {
		m.Reset()
	}
	return cl
}

func remoteBy(t *testing.T, c *testcluster.Cluster, mode client.StreamMode, trust *tls.Config, members ...int) client.Client {
	t.Helper()
	cfg := c.ClientConfig()
	cfg.Stream = mode
	all := cfg.Endpoints
	cfg.Endpoints = nil
	for _, i := range members {
		cfg.Endpoints = append(cfg.Endpoints, all[i])
	}
	cfg.TLS = trust
	cl, err := client.Dial(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() }) // always nil
	return cl
}

// eachPlace runs a test with a client at each place.
func eachPlace(t *testing.T, test func(t *testing.T, c *testcluster.Cluster, cl client.Client), opts ...testcluster.Option) {
	t.Helper()
	for _, p := range places(t) {
		runAt(t, p, test, opts...)
	}
}

// eachPlaceIdling is eachPlace for a test that lets much time pass.
func eachPlaceIdling(t *testing.T, test func(t *testing.T, c *testcluster.Cluster, cl client.Client)) {
	t.Helper()
	for _, p := range idlingPlaces(t) {
		runAt(t, p, test)
	}
}

// idlingPlaces are the places for a test that lets much time pass. Instances with Join cannot
// skip idle time. So they tick as seldom as in production.
func idlingPlaces(t *testing.T) []place { return idling(places(t)) }

func idling(all []place) (some []place) {
	for _, p := range all {
		if p.joins() {
			p.opts = append(slices.Clip(p.opts), clustertest.WithTick(raftlock.Config{}.WithDefaults().TickInterval))
		}
		some = append(some, p)
	}
	return some
}

// lastingPlaces are the places whose client outlives the crash of any member. The
// instance without a vote stands in for the voter with an arbiter, which does not.
func lastingPlaces(t *testing.T) []place {
	some := slices.DeleteFunc(places(t), place.votes)
	if !slices.ContainsFunc(some, func(p place) bool { return p.is(arbiterNonVoter) }) {
		some = append(some, placesNamed(t, arbiterNonVoter)...)
	}
	return some
}

func placesNamed(t *testing.T, names ...string) []place {
	return slices.DeleteFunc(allPlaces(t), func(p place) bool { return !p.is(names...) })
}

// runAt runs a test with a client at a place.
func runAt(t *testing.T, p place, test func(t *testing.T, c *testcluster.Cluster, cl client.Client), opts ...testcluster.Option) {
	t.Helper()
	t.Run(p.name, func(t *testing.T) {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			leader := c.Leader()
			test(t, c, p.dial(t, c, leader, (leader+1)%3))
		}, slices.Concat(opts, p.opts)...)
	})
}

// isAt reports whether runAt runs t at the place of that name.
func isAt(t *testing.T, name string) bool {
	return strings.Contains(t.Name(), "/"+strings.ReplaceAll(name, " ", "_"))
}

// isRemote reports whether a client goes over the network, or may do so, as with Join.
func isRemote(cl client.Client) bool {
	_, local := cl.(*testcluster.Client)
	return !local
}

// replace asks member at to replace member i.
func replace(t *testing.T, c *testcluster.Cluster, at, i int) {
	t.Helper()
	if err := c.Node(at).ReplaceMember(limit(t, time.Minute), name(i)); err != nil {
		t.Fatal(err)
	}
}

// serving waits until a read gets through, and returns when that was: in
// virtual time, the instant at which a new leader's first entry is applied.
func serving(t *testing.T, cl client.RaftLockClient) time.Time {
	t.Helper()
	_, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "probe"})
	if !errors.Is(err, client.ErrLockNotFound) {
		t.Fatalf("read: %v", err)
	}
	return time.Now()
}

// pair is what a server and a client need to trust each other.
type pair struct {
	server, client *tls.Config
	err            error
}

// makePair takes a while, so the tests share one. The certificate is valid in
// virtual time, which begins in the year 2000, too.
var makePair = sync.OnceValue(func() (p pair) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return pair{err: err}
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "members"},
		NotBefore: time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC), NotAfter: time.Date(2199, 1, 1, 0, 0, 0, 0, time.UTC),
		KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		IPAddresses: []net.IP{net.IPv4(192, 0, 2, 1), net.IPv4(192, 0, 2, 2), net.IPv4(192, 0, 2, 3)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return pair{err: err}
	}
	parsed, err := x509.ParseCertificate(der)
	if err != nil {
		return pair{err: err}
	}
	pool := x509.NewCertPool()
	pool.AddCert(parsed)
	own := []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	return pair{
		server: &tls.Config{Certificates: own, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert},
		client: &tls.Config{Certificates: own, RootCAs: pool},
	}
})

// mutualTLS is TLS at both ends, each with a certificate.
func mutualTLS(t *testing.T) (server, client *tls.Config) {
	t.Helper()
	p := makePair()
	if p.err != nil {
		t.Fatal(p.err)
	}
	return p.server, p.client
}

// until waits until holds does.
func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for range 6000 {
		if holds() {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatalf("never: %s", what)
}

func name(i int) string { return "n" + string(rune('1'+i)) }
