package clustertest

import (
	"crypto/tls"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

const (
	// Tick is the members' TickInterval.
	Tick = 10 * time.Millisecond
	// Beat is how often a leader is heard.
	Beat = 2 * Tick
	// Election is the election timeout.
	Election = 10 * Tick
	// Late is how long after its end a grant may stand in steady state.
	Late = 20 * time.Millisecond
	// LongTTL outlives whatever a test does while it holds a lock.
	LongTTL = time.Hour
)

// WithTLS is WithGRPC for clients that use TLS.
func WithTLS(server *tls.Config) testcluster.Option {
	return func(c *testcluster.Cluster) {
		testcluster.WithGRPC()(c)
		clusterhooks.Of(c).SetTLS(server)
	}
}

// WithPeerCertificates has the members check the addresses of their peers, as they do with TLS.
func WithPeerCertificates() testcluster.Option {
	return func(c *testcluster.Cluster) { clusterhooks.Of(c).CheckPeerCertificates() }
}

// WithoutRest has the members send every heartbeat in a bubble, too, as in production.
func WithoutRest() testcluster.Option {
	return func(c *testcluster.Cluster) { clusterhooks.Of(c).DisableRest() }
}

// WithJoin runs each member inside an instance, as embed.Config.Join does.
func WithJoin() testcluster.Option {
	return func(c *testcluster.Cluster) { clusterhooks.Of(c).UseJoin() }
}

// WithArbiter is WithJoin for instances that share an arbiter.
func WithArbiter() testcluster.Option {
	return func(c *testcluster.Cluster) { clusterhooks.Of(c).UseArbiter() }
}

// WithTick gives the members another TickInterval.
func WithTick(d time.Duration) testcluster.Option {
	return func(c *testcluster.Cluster) { clusterhooks.Of(c).SetTick(d) }
}

// Bubble runs a test on a cluster of its own in virtual time. Its members skip idle time,
// except in a long run, or WithoutRest: idle heartbeats are what a test spends most on.
func Bubble(t *testing.T, size int, test func(t *testing.T, c *testcluster.Cluster), opts ...testcluster.Option) {
	t.Helper()
	opts = append([]testcluster.Option{testcluster.WithSeed(testsize.Seed(t))}, opts...)
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, size, testsize.Pick(opts, append(slices.Clip(opts), WithoutRest()))...)
		for i := range size {
			<-c.Node(i).Ready()
		}
		test(t, c)
	})
}

// EachMachine runs a test with a client on a machine of its own, in process and
// over gRPC, and another one that suffers nothing.
func EachMachine(t *testing.T, test func(t *testing.T, c *testcluster.Cluster, cl, other *testcluster.Client)) {
	t.Helper()
	for name, dial := range map[string]func(c *testcluster.Cluster) *testcluster.Client{
		"in process": func(c *testcluster.Cluster) *testcluster.Client { return c.ClientOn(Follower(c)) },
		"gRPC":       func(c *testcluster.Cluster) *testcluster.Client { return c.Dial(c.ClientConfig()) },
	} {
		t.Run(name, func(t *testing.T) {
			Bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				cl := dial(c)
				if _, err := cl.Health(t.Context(), &client.HealthRequest{}); err != nil {
					t.Fatal(err) // and the connections stand
				}
				test(t, c, cl, c.Client())
			}, testcluster.WithGRPC())
		})
	}
}

// Follower is a member that does not lead.
func Follower(c *testcluster.Cluster) int { return (c.Leader() + 1) % 3 }

// CheckNoWarnings fails the test if a member has logged a warning.
func CheckNoWarnings(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	for line := range strings.Lines(clusterhooks.Of(c).LogText()) {
		if strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR") {
			t.Error(line)
		}
	}
}

// Stubborn is a client that repeats what fails until it does not, soon enough to
// keep its place in a queue.
func Stubborn(c *testcluster.Cluster, i int) client.Client {
	cl := c.ClientOn(i)
	policy := client.DefaultRetryPolicy()
	policy.MaxRetries, policy.MaxBackoff = 1000, 100*time.Millisecond
	cl.SetRetryPolicy(policy)
	return cl
}
