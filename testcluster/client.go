package testcluster

import (
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/internal/serve/backend"
)

const (
	// withdrawLimit is how long a withdrawal is repeated.
	withdrawLimit = 10 * time.Second
	// withdrawPause is the pause before such a repeat.
	withdrawPause = 100 * time.Millisecond
)

// A Client is a [client.Client] on a simulated machine. A test can make the machine's clock drift
// (SkewRate), break its network connection (Cut, DropAnswers), and freeze it (Pause). It is safe
// for concurrent use.
//
// A Client calls one member in process, and switches to another if that member crashes. An
// interrupted call is retried with the same IDs, according to the retry policy. For a client that
// uses gRPC, see [Cluster.Dial].
type Client struct {
	cluster *Cluster
	machine *machine
	remote  client.Client // nil unless it goes over gRPC
	seen    client.Client // this one, watched

	withdrawals *withdrawal.Tracker
	releases    *callctx.Releases // only those that return early
	asker       uint64            // of the withdrawal that a sibling sends
	logger      *slog.Logger

	mu *clientState
}

// clientState stands behind a pointer, as the tracker does, so that a Client stays comparable.
type clientState struct {
	sync.Mutex
	member int
	local  client.Client
	node   *raftlock.Node // the one that local is of
	closed bool
	policy *client.RetryPolicy
	left   []*raftlock.Node // they are closing, and may take long to end
}

func (c *Cluster) newClient(m *machine) *Client {
	cl := &Client{cluster: c, machine: m, logger: c.journal.logger(), releases: new(callctx.Releases), mu: new(clientState)}
	cl.withdrawals = &withdrawal.Tracker{Withdraw: cl.withdraw}
	return cl
}

var _ client.Client = (*Client)(nil)

// Client returns a new client that is initially connected to the leader.
func (c *Cluster) Client() *Client {
	c.tb.Helper()
	if !c.isAlive("Client") {
		return c.ClientOn(0)
	}
	return c.ClientOn(c.Leader())
}

// ClientOn returns a new client that uses member i for as long as that member is running.
func (c *Cluster) ClientOn(i int) *Client {
	cl := c.newClient(newMachine())
	cl.mu.member = i
	cl.seen = c.watch.client(cl)
	c.adopt(cl)
	return cl
}

// Clock returns the simulated machine's clock, which package client uses to track leases.
func (c *Client) Clock() clock.Clock { return c.machine.warp.Clock() }

// Logger returns the logger from the configuration that was passed to [Cluster.Dial]. The default
// writes to the log that a failed test shows.
func (c *Client) Logger() *slog.Logger { return c.logger }

// errAllDown is what calls return when every member is crashed.
var errAllDown = errors.New("testcluster: all members are down, or have failed")

// at returns the client over the network, or one in process of a member that
// runs: the present one if it does.
func (c *Client) at() (client.Client, error) {
	if c.remote != nil {
		return c.remote, nil
	}
	if c.cluster.isOver() {
		return nil, errOver
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	members := len(c.cluster.members.list())
	for tried := range members {
		i := (c.mu.member + tried) % members
		node := c.cluster.running(i)
		if node == nil || hasEnded(node) || node.Err() != nil || slices.Contains(c.mu.left, node) { // it may be unable to let go of its disk
			continue
		}
		if node != c.mu.node {
			c.mu.member, c.mu.node, c.mu.local = i, node, as(backend.Caller{Asker: c.asker}, outside{node.Client(), c.cluster.members.list()[i].warp})
			if c.mu.policy != nil {
				c.mu.local.SetRetryPolicy(*c.mu.policy)
			}
			if c.mu.closed {
				_ = c.mu.local.Close() // always nil
			}
		}
		return c.mu.local, nil
	}
	return nil, errAllDown
}

// leave takes the news that the member of local is closing.
func (c *Client) leave(local client.Client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if local == c.mu.local {
		c.mu.left = append(slices.DeleteFunc(c.mu.left, hasEnded), c.mu.node)
	}
}

func hasEnded(n *raftlock.Node) bool { return chans.IsClosed(n.Done()) }

func (c *Client) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.closed
}

// retryPolicy has no jitter: a test shall take the same course each time.
func (c *Client) retryPolicy() *retry.Policy {
	c.mu.Lock()
	defer c.mu.Unlock()
	policy := retry.DefaultPolicy()
	if c.mu.policy != nil {
		policy = retry.Policy(*c.mu.policy)
	}
	policy.JitterFactor = 0
	return &policy
}

// sibling returns a new client on the same machine, which begins at the same member.
func (c *Client) sibling() *Client {
	other := c.cluster.newClient(c.machine)
	other.seen = c.cluster.watch.client(other)
	c.mu.Lock()
	defer c.mu.Unlock()
	other.mu.member = c.mu.member
	return other
}

// GetLeaderAddress returns the leader's client address, as known to the member that the client is
// using. It returns "" if the cluster serves no remote clients.
func (c *Client) GetLeaderAddress() string {
	cl, err := c.at()
	if err != nil {
		return ""
	}
	return cl.GetLeaderAddress()
}

// IsConnected reports whether the client is connected to a member that knows a leader.
func (c *Client) IsConnected() bool {
	cl, err := c.at()
	l, _ := c.machine.currentLine()
	return err == nil && !l.isBroken() && cl.IsConnected()
}

// GetMetrics returns the client's metrics, or nil for an in-process client, which has none.
func (c *Client) GetMetrics() client.Metrics {
	if c.remote == nil {
		return nil
	}
	return c.remote.GetMetrics()
}

// SetRetryPolicy sets the retry policy for subsequent calls.
func (c *Client) SetRetryPolicy(policy client.RetryPolicy) {
	if cl, err := c.at(); err == nil {
		cl.SetRetryPolicy(policy)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.policy = &policy
}

// Close closes the client. It does not affect the cluster or other clients.
func (c *Client) Close() error {
	c.releases.Await(c.cluster.over)
	cl, err := c.at()
	c.mu.Lock()
	c.mu.closed = true
	c.mu.Unlock()
	if err != nil {
		return nil
	}
	return cl.Close()
}
