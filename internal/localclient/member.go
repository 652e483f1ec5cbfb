package localclient

import (
	"context"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/command"
	"github.com/raftlock/raftlock/internal/lifetime"
	"github.com/raftlock/raftlock/internal/loop"
	"github.com/raftlock/raftlock/internal/replica"
)

// Config is what the clients of a member are made from.
type Config struct {
	Name           string
	Life           *lifetime.Lifetime
	Loop           *loop.Loop
	Limits         *replica.Limits
	Tick           time.Duration
	RequestTimeout time.Duration
	// Leader returns the leader's name and its address for clients. It must not block.
	Leader func() (name, clientAddress string)
}

// Member is what all clients of one member share.
type Member struct {
	cfg     Config
	life    *lifetime.Lifetime
	loop    *loop.Loop
	started time.Time

	listings chan struct{} // has a token for each listing that is being made

	mu          sync.Mutex
	withdrawals map[withdrawal]struct{} // that are under way
}

// withdrawal names the call that is being withdrawn.
type withdrawal struct {
	lock   string
	caller command.Caller
}

// withdrawLimit is how long a withdrawal is repeated. After that, a new term or the TTL
// has ended the call.
const withdrawLimit = 30 * time.Second

// New prepares a member for clients.
func New(cfg Config) *Member {
	return &Member{
		cfg: cfg, life: cfg.Life, loop: cfg.Loop, started: cfg.Life.Clock.Now(),
		listings: make(chan struct{}, maxListings), withdrawals: map[withdrawal]struct{}{},
	}
}

// NewClient returns a client of its own. Its Close closes only itself.
func (m *Member) NewClient() client.Client { return newLocalClient(m) }

// CatchUp returns when this member has applied all that was committed when it was
// called. Its errors are those of a read, for the operation op.
func (m *Member) CatchUp(ctx context.Context, op string) error {
	_, err := newLocalClient(m).read(ctx, op, replica.ReadIndex, "", false)
	return err
}

// withdraw takes back an Acquire with a RequestID that ended without an answer: its wait,
// or the grant that won the race. It does so in the background.
func (m *Member) withdraw(acquire *command.Command) {
	cmd := command.Command{Kind: command.Withdraw, Lock: acquire.Lock, Client: acquire.Client, Request: acquire.Request}
	key := withdrawal{cmd.Lock, cmd.Caller()}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, underWay := m.withdrawals[key]; underWay || len(m.withdrawals) >= m.cfg.Limits.Pending {
		return // beyond the limit, its own timeout or TTL ends it
	}
	started := m.life.Go("withdraw a call", func() {
		m.repeatWithdrawal(&cmd)
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.withdrawals, key)
	})
	if started {
		m.withdrawals[key] = struct{}{}
	}
}

func (m *Member) repeatWithdrawal(cmd *command.Command) {
	ctx, cancel := m.life.Clock.WithTimeout(m.life.Ctx, withdrawLimit)
	defer cancel()
	for ctx.Err() == nil {
		c := m.loop.NewCall(m.loop.Patience())
		c.Cmd = *cmd
		if f, _ := m.loop.Await(ctx, c); f == nil {
			m.loop.Recycle(c)
			return
		}
		_ = m.life.Pause(ctx, m.cfg.Tick) // its error is the loop's condition
	}
}

// withdraws reports whether an earlier call of the same caller is being withdrawn. A grant
// that is made meanwhile would be withdrawn with it.
func (m *Member) withdraws(acquire *command.Command) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, underWay := m.withdrawals[withdrawal{acquire.Lock, acquire.Caller()}]
	return underWay
}
