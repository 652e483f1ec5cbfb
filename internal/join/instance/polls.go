package instance

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/join/autopilot"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

// poll is a goroutine that reports to one address.
type poll struct {
	urgent atomic.Bool // it does not back off
	wake   chan struct{}
	stop   context.CancelFunc
}

// expectsChange reports whether the leader's view has a change of the members in sight.
func (k *knowledge) expectsChange() bool {
	return k.view.Next.Action != autopilot.None || len(k.view.Missing) > 0
}

// reportPause is the time from an answer of the leader to the next report. The packets of a report
// cost more than its contents, so an instance reports half as often while no change is in sight.
func (in *Instance) reportPause(k *knowledge) time.Duration {
	if k.expectsChange() {
		return in.interval
	}
	return 2 * in.interval
}

// isCalm reports whether the next turn can wait until the view is due, unless there is news.
func (in *Instance) isCalm(k *knowledge) bool {
	hasFreshView := time.Now().Before(k.viewDue)
	isStartingOrClosing := !chans.IsClosed(in.ready) || k.closing
	isBusy := in.stretch(0) > 0 // then the view is due late, and only turns pass the allowance on
	return hasFreshView && !k.expectsChange() && !isStartingOrClosing && !isBusy
}

// hurryPolls makes each poll report now.
func (in *Instance) hurryPolls() {
	for _, p := range in.polls {
		chans.Signal(p.wake)
	}
}

// takeView stores a leader's view. The next one may take the pause, and one interval for its way. in.mu is held.
func (in *Instance) takeView(v *protocol.View) {
	k := &in.mu.knowledge
	k.transitions = k.transitions.after(&k.view, v, time.Now())
	k.view, k.viewAt, k.Roster = *v, time.Now(), v.Index
	k.viewDue = k.viewAt.Add(in.reportPause(k) + in.stretch(in.interval))
}

// wantedPolls names the leader. Once its view is overdue, it names others, too. An address is
// urgent if it may soon lead.
func (in *Instance) wantedPolls(k *knowledge) (urgent map[string]bool) {
	hasLeader, late := in.hasLeader(k), !time.Now().Before(k.viewDue)
	urgent = map[string]bool{}
	for _, addr := range in.listing.ToAsk(hasLeader) {
		urgent[addr] = false
	}
	for _, s := range in.unheardVoters(k) {
		urgent[s.Address] = false
	}
	if !hasLeader { // This is how a newcomer finds its cluster without Join, or before DNS lists that.
		urgent[k.liveWriter()] = false
		for _, addr := range k.arbiter.RollCall().Behind(in.processID) {
			urgent[addr] = false
		}
	}
	urgent[k.view.Leader] = hasLeader
	if late {
		for _, addr := range in.memberAddresses(k) {
			urgent[addr] = hasLeader
		}
	}
	for _, c := range in.contacts() {
		if late || c.Roster > k.view.Index {
			urgent[c.Leader] = true
		}
		if late && c.Node != 0 {
			urgent[c.Address] = true
		}
	}
	delete(urgent, "")
	delete(urgent, k.Address)
	return urgent
}

// memberAddresses are those of the last view, and those of the seat's log if that is newer. The log has
// every leader that raft can follow, also one that has joined and taken over between two views.
func (in *Instance) memberAddresses(k *knowledge) (addrs []string) {
	for _, s := range k.view.Seats {
		addrs = append(addrs, s.Address)
	}
	if k.seat == nil {
		return addrs
	}
	if roster := in.knownMembers(k.seat); roster != nil && roster.Index > k.view.Index {
		for _, m := range roster.Members {
			addrs = append(addrs, m.Address)
		}
	}
	return addrs
}

func (in *Instance) choosePolls(k *knowledge) {
	if wait := time.Until(k.viewDue); wait > 0 {
		in.overdue.Reset(wait)
	}
	wanted := in.wantedPolls(k)
	for addr, p := range in.polls {
		if _, ok := wanted[addr]; !ok {
			p.stop()
			delete(in.polls, addr)
		}
	}
	for addr, urgent := range wanted {
		p := in.polls[addr]
		if p == nil {
			ctx, stop := context.WithCancel(in.life.Ctx)
			p = &poll{wake: make(chan struct{}, 1), stop: stop}
			p.urgent.Store(urgent)
			in.polls[addr] = p
			in.life.Go("report to an instance", func() { in.poll(ctx, addr, p) })
		}
		if was := p.urgent.Swap(urgent); urgent && !was {
			chans.Signal(p.wake)
		}
	}
	in.links.CloseIdle(2*in.reportTimeout() - in.interval) // the other side is about to close those
}

// poll reports to an address until ctx ends. Its longest pause keeps the stream open.
func (in *Instance) poll(ctx context.Context, addr string, p *poll) {
	for pause := in.interval; ctx.Err() == nil; in.life.Clock.SleepUnless(ctx, pause, p.wake) {
		asked := time.Now()
		answer := in.ask(ctx, addr)
		k := in.currentState()
		if addr == k.liveWriter() && ctx.Err() == nil {
			in.noteWriter(answer)
		}
		leader, viewed := addr == k.view.Leader, !k.viewAt.Before(asked)
		if leader && !viewed {
			in.missView(asked)
		}
		switch {
		case !p.urgent.Load():
			pause = min(2*pause, in.usualTimeout)
		case answer.Err != nil:
			pause = 2 * in.interval
		case leader && viewed:
			pause = in.reportPause(&k)
		default:
			pause = in.interval
		}
	}
}

// missView makes the view overdue at once: the leader has not answered a report with one.
func (in *Instance) missView(asked time.Time) {
	in.update(func(k *knowledge) {
		if now := time.Now(); k.viewAt.Before(asked) && now.Before(k.viewDue) {
			k.viewDue = now
			in.hurry()
		}
	})
}
