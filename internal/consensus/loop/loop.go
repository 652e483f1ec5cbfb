package loop

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/base/bootclock"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/consensus/raftlog"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// Config is what a loop is made from.
type Config struct {
	Life           *lifetime.Lifetime
	Storage        storage.Storage
	Tick           time.Duration
	RequestTimeout time.Duration
	Recorder       *observe.Recorder
	Rest           *Rest // nil outside of test clusters

	// See nodehooks.Hooks.
	BootClock func() bootclock.Instant
	LastStop  Stop
	Stopped   func(Stop)
}

// Network is the way to the other members. No method may block, or keep a slice.
type Network interface {
	// AddPeers opens streams to the members of a roster that are new.
	AddPeers(members *membership.Roster)
	// RemovePeers closes the streams to members that the last roster does not have. It
	// first sends what they were given.
	RemovePeers()
	// NoteRemoval says that a name has lost its place. No roster shows that if the name is
	// added again in the same turn.
	NoteRemoval(name string)
	// Send sends raft's messages, or drops them. Other goroutines call it, too.
	Send(messages []*raftpb.Message)
	// Forward sends messages about calls. It returns the ids of calls that it cannot send.
	Forward(to uint64, msgs []frame.Forward) (unsent []uint64)
	// SendSnapshot begins a transfer, and tells the replica how it ends.
	SendSnapshot(order replica.SendOrder)
}

// Loop is the goroutine that owns a replica, and the way into it for all others. All
// methods may be called concurrently.
type Loop struct {
	cfg   Config
	life  *lifetime.Lifetime
	inbox *inbox
	calls callPool
	// callers counts the goroutines in Await, also those that were answered and do not run yet.
	callers atomic.Int64

	running  chan struct{} // closed when run has begun
	ready    chan struct{} // closed when the member can serve
	view     atomic.Pointer[View]
	waitsFor atomic.Pointer[string] // why run has not begun
	slept    atomic.Int64           // see Slept
	term     atomic.Uint64          // the latest; unlike the view, it stays after Close

	allowance atomic.Int64
	ending    atomic.Pointer[replica.Ending]

	askArbiter, saveWork func()

	// What belongs to the goroutine of run.
	log      *raft.MemoryStorage
	appender *raftlog.Appender
	peers    Network
	members  *membership.Roster // as peers was told last
	probe    *replica.Call      // the read that finds out whether the member is ready

	electionTimeout time.Duration
}

// View is who leads, and whether the disk hangs, as of the last turn.
type View struct {
	Lead      uint64        // the leader's id in raft; 0 if none is known, or calls do not reach it
	Leads     bool          // it is this member
	DiskHangs bool          // this member applies no entries
	changed   chan struct{} // closed when there is a newer view

	term, raftLead       uint64 // HandOver waits for raftLead, also if calls do not reach it
	serving, handingOver bool
}

// Outdated is closed when there is a newer view.
func (v *View) Outdated() <-chan struct{} { return v.changed }

// New makes a loop. Calls wait until run is called.
func New(cfg Config) *Loop {
	l := &Loop{
		cfg: cfg, life: cfg.Life, inbox: newInbox(cfg.Life.Clock),
		running: make(chan struct{}), ready: make(chan struct{}),
	}
	l.view.Store(&View{changed: make(chan struct{})})
	l.Explain("this member is starting")
	return l
}

// RequireMandate sets AskArbiter and SaveWork of replica.Config. Call it before Run.
func (l *Loop) RequireMandate(ask, saveWork func()) { l.askArbiter, l.saveWork = ask, saveWork }

// Run makes a replica and drives it until the member is to end. It returns nil, or the
// error that ends the member. Call it once.
func (l *Loop) Run(cfg replica.Config, peers Network) error {
	cfg.Ended, cfg.AskArbiter, cfg.SaveWork = l.life.Ctx.Done(), l.askArbiter, l.saveWork
	cfg.LastStop = l.lastStop()
	r, err := replica.New(cfg)
	if err != nil {
		return err
	}
	l.log, l.peers, l.members = cfg.Log, peers, r.KnownMembers()
	l.electionTimeout = time.Duration(cfg.ElectionTicks) * cfg.Tick
	if l.cfg.Rest != nil {
		defer l.cfg.Rest.join(l.inbox)()
	}
	self := cfg.Self
	l.appender = raftlog.NewAppender(l.cfg.Recorder.Timed(l.cfg.Storage), l.log, func(responses []*raftpb.Message) { l.deliver(responses, self) })
	l.life.Go("write the log", func() {
		if err := l.appender.Run(l.life.Ctx.Done()); err != nil {
			l.life.End(err)
		}
	})
	peers.AddPeers(l.members)
	close(l.running)
	if err := l.life.Guard(func() error { return l.takeTurns(r) }); err != nil {
		return err
	}
	l.ending.Store(r.Ending())
	l.reportStop(r)
	return nil
}

// TakeEnding returns the replica's Ending once, after Run has returned. It may be nil.
func (l *Loop) TakeEnding() *replica.Ending { return l.ending.Swap(nil) }

// Close fails the calls that are left, and all that come later. why is what has ended the
// member. Call it once, after run has returned or instead of run.
func (l *Loop) Close(why error) {
	for _, c := range l.inbox.close().calls {
		c.Abort(failure.MemberGone)
	}
	if errors.Is(why, lifetime.ErrPanicked) {
		l.calls.abort()
	}
	l.view.Store(&View{changed: make(chan struct{})})
}

// IsRunning reports whether run has begun: the member belongs to a cluster.
func (l *Loop) IsRunning() bool { return chans.IsClosed(l.running) }

// Ready is closed when the member has met a leader, and has applied all that was
// committed by then.
func (l *Loop) Ready() <-chan struct{} { return l.ready }

// IsReady reports whether Ready is closed.
func (l *Loop) IsReady() bool { return chans.IsClosed(l.ready) }

// Leader says who leads.
func (l *Loop) Leader() *View { return l.view.Load() }

// DialRefused passes the news on to the replica if the peer is its leader. Other peers may
// be down for long, and must not wake an idle member.
func (l *Loop) DialRefused(peer uint64, roundTrip time.Duration) {
	if l.Leader().raftLead == peer {
		l.DoInOrder(func(r *replica.Replica) { r.DialRefused(peer, roundTrip) })
	}
}

// Slept is how long the machine has been suspended, as of the last turn. If it grows during a
// call, the answer may be older than this member's clock shows.
func (l *Loop) Slept() time.Duration { return time.Duration(l.slept.Load()) }

// Allowance is that of the replica, as of the last turn.
func (l *Loop) Allowance() time.Duration { return time.Duration(l.allowance.Load()) }

// Term is the member's term as of the last turn; 0 before the first one.
func (l *Loop) Term() uint64 { return l.term.Load() }

// Explain sets the text of WhyNotRunning.
func (l *Loop) Explain(why string) { l.waitsFor.Store(&why) }

// WhyNotRunning says what the member waits for before it runs. It is empty if the member
// runs, or has ended.
func (l *Loop) WhyNotRunning() string {
	if l.IsRunning() || l.life.Ctx.Err() != nil {
		return ""
	}
	return *l.waitsFor.Load()
}

// takeTurns is the loop: take all that has arrived, let the replica work, sleep.
func (l *Loop) takeTurns(r *replica.Replica) error {
	defer r.Close()
	ctx, clock := l.life.Ctx, l.life.Clock
	alarm := clock.NewTimer(0)
	defer alarm.Stop()
	pulse := l.newPulse(r)
	defer pulse.Stop()
	ticks := replica.NewTicker(l.cfg.Tick, clock.Now())
	awake := clock.Mark()
	var in arrivals
	for {
		clock.Await(ctx.Done())
		if l.expectsCalls(r) {
			l.inbox.gather()
		}
		var now time.Time
		in, now = l.inbox.take(in.reset())
		if l.cfg.Rest != nil {
			ticks.Rested(r, l.cfg.Rest.wake(l.inbox))
		}
		if mayBeLong(r, &in) {
			pulse.Restart()
		}
		r.Begin(now)
		r.SetDelay(runqueue.Delay())
		l.allowance.Store(int64(r.Allowance()))
		awake = l.reportSleep(r, awake) // after take: no call of this turn was sent later
		for range ticks.Due(now) {
			r.Tick(l.appender.Progress())
		}
		if err := l.turn(r, &in); errors.Is(err, replica.ErrEnded) {
			return nil
		} else if err != nil {
			return err
		}
		alarm.Reset(l.sleep(r, ticks, &in))
		again := r.WantsTurn()
		pulse.Stop()
		if again && ctx.Err() == nil {
			continue
		}
		select {
		case <-l.inbox.wake:
		case <-alarm.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// reportSleep tells the replica if the machine has slept since the mark. It returns the next mark.
func (l *Loop) reportSleep(r *replica.Replica, awake clock.Mark) clock.Mark {
	mark, slept := l.life.Clock.CountSleep(awake)
	if slept <= 0 {
		return awake
	}
	l.slept.Add(int64(slept))
	r.Slept(slept)
	r.MissedTime()
	return mark
}

// expectsCalls reports whether more calls may come if the loop yields. A lone caller has nobody to wait
// for, and each yield wakes a thread.
func (l *Loop) expectsCalls(r *replica.Replica) bool {
	hasWork := !r.Idle() || l.inbox.waiting() > 0
	return hasWork && l.callers.Load() != 1
}

// mayBeLong reports whether a turn needs the pulse.
func mayBeLong(r *replica.Replica, in *arrivals) bool { return !in.onlyHeartbeats() || !r.IsQuiet() }

// newPulse returns a stopped ticker. While it runs, the replica's Pulse is sent at each tick.
// It runs only during turns that can be long. Go may wake a process even for a timer that was
// stopped, so an idle member must not start it.
func (l *Loop) newPulse(r *replica.Replica) clock.Ticker {
	pulse := l.life.Clock.NewTicker(l.cfg.Tick)
	pulse.Stop()
	l.life.Go("send heartbeats in long turns", func() {
		for {
			select {
			case <-pulse.C:
				if !l.life.IsLogging() { // a leader whose logger blocks must be replaced at once
					l.peers.Send(r.Pulse())
				}
			case <-l.life.Ctx.Done():
				return
			}
		}
	})
	return pulse
}

// turn hands in what has arrived, and carries out what the replica wants done.
func (l *Loop) turn(r *replica.Replica, in *arrivals) error {
	if err := in.handIn(r); err != nil {
		for _, c := range in.calls {
			c.Abort(failure.MemberGone)
		}
		return err
	}
	for _, c := range in.calls {
		r.Submit(c)
	}
	if err := r.Advance(func(out *replica.Output) { l.carryOut(out, r.KnownMembers()) }); err != nil {
		return err
	}
	st := r.Status()
	l.publish(&st)
	l.checkReady(&st)
	return nil
}

// carryOut is the one place that sends. Messages to peers leave while the same entries
// are written.
func (l *Loop) carryOut(out *replica.Output, members *membership.Roster) {
	for _, name := range out.Removed {
		l.peers.NoteRemoval(name)
	}
	if members != l.members {
		l.members = members
		l.peers.AddPeers(members)
		defer l.peers.RemovePeers() // they still get what this output has for them
	}
	l.peers.Send(out.Messages)
	if len(out.Appends) > 0 {
		l.appender.Append(out.Appends)
	}
	l.forward(out.Forwards)
	for _, order := range out.Sends {
		l.peers.SendSnapshot(order)
	}
	if out.Snapshot != nil {
		l.takeSnapshot(out.Snapshot)
	}
}

// forward sends the messages about calls, each peer's together. It reorders left.
func (l *Loop) forward(left []replica.Outgoing) {
	for len(left) > 0 {
		to, msgs, rest := left[0].To, frame.Frame{}, left[:0]
		for i := range left {
			if o := &left[i]; o.To == to {
				msgs.AddForward(&o.Msg)
			} else {
				rest = append(rest, *o)
			}
		}
		left = rest
		if unsent := l.peers.Forward(to, msgs.Forwards); len(unsent) > 0 {
			l.Do(func(r *replica.Replica) { r.Unsent(unsent...) })
		}
		msgs.Recycle()
	}
}

// deliver takes the responses of a durable write to the replica, or to peers.
func (l *Loop) deliver(responses []*raftpb.Message, self uint64) {
	var own, others []*raftpb.Message
	for _, m := range responses {
		if m.GetTo() != self {
			others = append(others, m)
		} else {
			own = append(own, m)
		}
	}
	l.peers.Send(others)
	l.inbox.answers(own)
}

// takeSnapshot writes a snapshot beside the loop. The appender then commits it.
func (l *Loop) takeSnapshot(s *replica.TakenSnapshot) {
	life := l.life
	life.Go("take snapshot", func() {
		begun := life.Clock.Now()
		if err := s.Write(life.Ctx, l.cfg.Storage); err != nil {
			if life.Ctx.Err() == nil {
				l.cfg.Recorder.SnapshotTaken(err)
				life.Logger.Error("failed to write a snapshot, retrying later; check the free disk space", "error", err)
				l.Do((*replica.Replica).SnapshotFailed)
			}
			return
		}
		l.appender.Do(func() error { // an error here is one of the log's disk, and ends the member
			if err := s.Commit(l.cfg.Storage, l.log); err != nil {
				return fmt.Errorf("compact the log: %w (fix the disk, and restart the member with the same data directory)", err)
			}
			l.cfg.Recorder.SnapshotTaken(nil)
			life.Logger.Info("snapshot taken", "index", s.Header.Index, "bytes", s.Size, "took", life.Clock.Now().Sub(begun))
			l.Do(func(r *replica.Replica) { r.SnapshotTaken(s) })
			return nil
		})
	})
}

// publish tells other goroutines who leads, if that has changed.
func (l *Loop) publish(st *replica.Status) {
	old := l.view.Load()
	view := View{
		Lead: st.Lead, Leads: st.Leads(), DiskHangs: st.DiskHangs, changed: old.changed,
		term: st.Term, raftLead: st.Lead, serving: st.Serving, handingOver: st.HandingOver,
	}
	if !st.Leads() && !st.ReachesLeader {
		view.Lead = 0 // callers must go to another member
	}
	if view == *old {
		return
	}
	next := view // only this copy goes to the heap
	next.changed = make(chan struct{})
	l.term.Store(st.Term)
	l.view.Store(&next)
	close(old.changed)
}

// checkReady makes a read until one succeeds. Then the member has caught up.
func (l *Loop) checkReady(st *replica.Status) {
	if l.IsReady() {
		return
	}
	if l.probe != nil {
		if len(l.probe.Done) == 0 {
			return
		}
		succeeded := l.probe.Reply.Failure == nil
		l.probe = nil
		if succeeded {
			close(l.ready)
			return
		}
	}
	if st.Lead != 0 && !st.DiskHangs {
		l.probe = &replica.Call{Read: replica.ReadProbe, Done: make(chan struct{}, 1)}
		l.inbox.call(l.probe)
	}
}
