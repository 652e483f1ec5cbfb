package grpcclient

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/internal/call/withdrawal"
)

// The tests drive this package through client.Dial, so they are external.

const (
	LaneCalls          = laneCalls
	LaneUrgent         = laneUrgent
	ConnsPerEndpoint   = connsPerEndpoint
	MaxReconnect       = maxReconnect
	UrgentWithdrawals  = urgentWithdrawals
	CloseGrace         = closeGrace
	CloseForce         = closeForce
	SuspectAfter       = suspectAfter
	ClusterHeader      = clusterHeader
	LeaderHeader       = leaderHeader
	PingInterval       = pingInterval
	PingLead           = pingLead
	DoubtAfter         = doubtAfter
	PingTimeout        = pingTimeout
	MaxAhead           = maxAhead
	MaxWaits           = maxWaits
	SpareAfter         = spareAfter
	LookupInterval     = lookupInterval
	WithdrawLimit      = withdrawLimit
	MaxRedirects       = maxRedirects
	LastingWithdrawals = lastingWithdrawals
)

type (
	Lane       = lane
	Endpoint   = endpoint
	SentKey    = sentKey
	LookupFunc = lookupFunc
)

// Inside shows the private parts of a Client.
type Inside struct{ c *Client }

func (c *Client) Inside() Inside { return Inside{c} }

func (i Inside) SetLookup(lookup LookupFunc)                          { i.c.pool.hosts.lookup = lookup }
func (i Inside) UseStream()                                           { i.c.cfg.Stream = true }
func (i Inside) Connect(ctx context.Context)                          { i.c.pool.choose(ctx, laneCalls, false, false) }
func (i Inside) Endpoints() []*Endpoint                               { return i.c.pool.snapshot() }
func (i Inside) At(address string) []*Endpoint                        { return i.c.pool.at(address) }
func (i Inside) Suspect(e *Endpoint)                                  { e.health.report(suspect, time.Now()) }
func (i Inside) Heard(e *Endpoint, cluster, leader string)            { i.c.pool.heard(e, cluster, leader) }
func (i Inside) Use(e *Endpoint) bool                                 { return i.c.pool.use(e) }
func (i Inside) Done(e *Endpoint)                                     { i.c.pool.done(e) }
func (i Inside) AwaitClosing()                                        { i.c.pool.closing.Wait() }
func (i Inside) Gone() chan struct{}                                  { return i.c.gone }
func (i Inside) Tracker() *withdrawal.Tracker                         { return &i.c.Withdrawals }
func (i Inside) Transport() *Client                                   { return i.c }
func (i Inside) Serves(ctx context.Context, e *Endpoint, l Lane) bool { return i.c.serves(ctx, e, l) }

func (i Inside) Running() int { return i.c.Calls.Len() }

func (e *endpoint) Connect()                  { e.connect() }
func (e *endpoint) Ready(l Lane) bool         { return e.ready(l) }
func (e *endpoint) Conns() []*grpc.ClientConn { return e.conns[:] }
func (e *endpoint) Waits() *atomic.Int32      { return &e.waits }
func (e *endpoint) PingMu() *sync.Mutex       { return &e.pingMu }

// GrantAfter is a grant whose member has told its wait.
func GrantAfter(waited, remaining time.Duration) *Grant {
	return &Grant{Remaining: remaining, waited: waited, hasWaited: true}
}
