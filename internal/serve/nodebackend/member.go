package nodebackend

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/inflight"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/base/loglimit"
	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/internal/call/admission"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/monitor"
	"github.com/raftlock/raftlock/internal/serve/watchlog"
)

// Config is what the clients of a member are made from.
type Config struct {
	Name           string
	Life           *lifetime.Lifetime
	Loop           *loop.Loop
	Limits         *replica.Limits
	Watchers       *watchlog.Log
	Tick           time.Duration
	RequestTimeout time.Duration
	// ElectionTimeout is the shortest silence of a leader that starts an election.
	ElectionTimeout time.Duration
	// Leader returns the leader's name and its address for clients. It must not block.
	Leader func() (name, clientAddress string)
	// AskPeer returns what Report returns at another member.
	AskPeer func(ctx context.Context, name string) ([]byte, error)
	// Warnings is raftlock.Config.Warnings. It may be nil.
	Warnings func() []string
	// Standing is nodehooks.Hooks.Standing. It is nil for a fixed member.
	Standing func() (client.Conditions, []statustext.Note)
	// Suspects returns a warning about clients that should perhaps be members, or "". It may be nil.
	Suspects func() string
	// PassOn takes over a withdrawal that the member's end has cut short. It must not block, and may be nil.
	PassOn   func(caller context.Context, key withdrawal.Key, asker uint64)
	Recorder *observe.Recorder
	Monitor  *monitor.Monitor
	Leases   *callctx.Leases // nil outside of testcluster
}

// Member is what all clients of one member share.
type Member struct {
	cfg     Config
	life    *lifetime.Lifetime
	loop    *loop.Loop
	started time.Time

	listings   chan struct{}                         // has a token for each listing that is being made
	smallScans chan struct{}                         // the same for small listings, which take a place only while they scan
	listers    inflight.Keyed[string, chan struct{}] // likewise for each identity

	gate        *admission.Gate
	acquires    acquires
	withdrawals withdrawal.Tracker
	releases    callctx.Releases
	outageLog   loglimit.Limiter
	reporter    *diagnostics.Reporter
	lastLeft    atomic.Pointer[time.Time] // see noteLeft

	earlyReleases atomic.Int32 // the calls of Release under way whose callers may go on

	surveying sync.Mutex
	survey    *survey // the last one
}

// withdrawLimit bounds the withdrawal of a RequestID that a caller has chosen, because a program might use
// that again. A hold never does, and its request may be granted from the log after an outage of any length.
const withdrawLimit = 30 * time.Second

// New prepares a member for clients.
func New(cfg Config) *Member {
	m := &Member{
		cfg: cfg, life: cfg.Life, loop: cfg.Loop, started: cfg.Life.Clock.Now(),
		listings: make(chan struct{}, maxListings), smallScans: make(chan struct{}, maxListings),
	}
	m.gate = admission.NewGate(cfg.Life.Clock, cfg.Recorder.AcquireShed)
	m.reporter = diagnostics.NewReporter(diagnostics.Config{
		Life: cfg.Life.Ctx, Clock: cfg.Life.Clock, To: newBackend(m), Logger: cfg.Life.Logger,
		Go: func(do func()) bool { return cfg.Life.Go("report waits and losses", do) },
	})
	m.withdrawals.Withdraw = m.withdraw
	return m
}

// NewBackend returns a backend with retries of its own.
func (m *Member) NewBackend() *Backend { return newBackend(m) }

// NewClient returns a client of its own. Its Close closes only itself.
func (m *Member) NewClient() client.Client { return newBackend(m).As(backend.Caller{}) }

// CatchUp returns when this member has applied all that was committed when it was
// called. Its errors are those of a read, for the operation op.
func (m *Member) CatchUp(ctx context.Context, op string) error {
	_, err := newBackend(m).read(ctx, op, query{kind: replica.ReadIndex})
	return err
}

// withdraw takes cancelled calls back in the background: their wait, or the grant that won the race.
func (m *Member) withdraw(caller context.Context, key withdrawal.Key, asker uint64) {
	cmd := command.Command{Kind: command.Withdraw, Lock: key.Lock, Client: key.Client, Request: key.Request, Asker: asker}
	valid := replica.CheckInput(&cmd) == nil // otherwise no attempt has reached the log, and this must not
	limit, isOfHold := withdrawLimit, callctx.OptionsOf(caller).Request.Decides(key)
	if isOfHold {
		limit = retry.MaxWait
	}
	done := m.gate.Withdrawing()
	finish := func(answered bool) {
		done(answered)
		m.withdrawals.Done(key)
		sparesRepeats := isOfHold || asker != 0 // the next node may grant one, and cannot tell it from this call
		if valid && !answered && sparesRepeats && m.life.Ctx.Err() != nil && m.cfg.PassOn != nil {
			m.cfg.PassOn(caller, key, asker)
		}
	}
	// Beyond the limit, the call ends 2 s later, as if its connection was lost.
	started := valid && m.withdrawals.Withdrawals() <= m.cfg.Limits.Withdrawals() && m.life.Go("withdraw a call", func() {
		answered := false
		defer func() { finish(answered) }()
		retry.Persist(m.life.Clock, m.life.Ctx.Done(), limit, m.cfg.Tick, func() bool {
			c := m.loop.NewCall(m.loop.Patience())
			c.Cmd = cmd
			f, _ := m.loop.Await(m.life.Ctx, c)
			answered = f == nil
			if answered {
				m.loop.Recycle(c)
			}
			return answered
		})
	})
	if !started {
		finish(false)
	}
}

// AwaitReleases takes the member's clients to the phase shutdown.Released, unless their owner has done that.
func (m *Member) AwaitReleases() { m.releases.Await(m.life.Ctx.Done()) }

// AwaitWithdrawals waits up to limit for the withdrawals that are under way: the member's end
// would leave their grants held. It also waits without a leader: the next one may be near.
func (m *Member) AwaitWithdrawals(limit time.Duration) {
	ctx, cancel := m.life.Clock.WithTimeout(m.life.Ctx, limit)
	defer cancel()
	for ctx.Err() == nil && m.acquires.anyCancelled() { // it will need one of the next two steps
		_ = m.life.Pause(ctx, m.cfg.Tick) // its error is the loop's condition
	}
	m.awaitUnheard(ctx)
	for ctx.Err() == nil && m.withdrawals.Withdrawals() > 0 {
		_ = m.life.Pause(ctx, m.cfg.Tick) // its error is the loop's condition
	}
}

// noteLeft notes an Acquire that may have a grant, and may have no withdrawal. It was
// cancelled, or its connection was lost.
func (m *Member) noteLeft() { m.lastLeft.Store(new(m.life.Clock.Now())) }

// reportUnheard tells the leader that nobody will hear of a grant. Close waits for that.
func (m *Member) reportUnheard(res command.Result) {
	m.loop.Do(func(r *replica.Replica) { r.Unheard(&res) })
	m.noteLeft()
}

// awaitUnheard waits until the leader knows of each grant whose caller has left. Only this
// member can tell it, and only after the answer has come.
func (m *Member) awaitUnheard(ctx context.Context) {
	if left := m.lastLeft.Load(); left == nil || m.life.Clock.Now().Sub(*left) > m.cfg.RequestTimeout {
		return
	}
	_ = m.CatchUp(ctx, "Close") // it only lets the answers arrive that are on their way
	for ctx.Err() == nil {
		if open, err := m.loop.Look(ctx, (*replica.Replica).HasUnheard); err != nil || !open {
			return
		}
		_ = m.life.Pause(ctx, m.cfg.Tick) // its error is the loop's condition
	}
}
