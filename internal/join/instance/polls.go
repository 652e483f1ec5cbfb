package instance

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/join/autopilot"
	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

// resolve returns the addresses behind Join. They may show that this instance has a better address.
func (in *Instance) resolve(ctx context.Context) ([]string, error) {
	if !in.cfg.hasJoin() {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, startup.GreetLimit)
	defer cancel()
	listed, err := in.cfg.Resolve(ctx)
	if in.cfg.Relocate == nil {
		return listed, err
	}
	var heard []string
	for _, c := range in.contacts() {
		heard = append(heard, c.Address)
	}
	peer, client, sure := in.cfg.Relocate(ctx, listed, heard)
	if peer != in.address() {
		in.log.Info("detected the advertised address", "peer_address", peer)
	}
	in.update(func(k *knowledge) { k.Address, k.clientAddress, k.located = peer, client, sure })
	return listed, err
}

// lookUp follows the addresses behind Join while there is no leader. The leader follows them, too:
// they may lead to a second cluster, or to a recovered one.
func (in *Instance) lookUp() {
	for ended := error(nil); ended == nil; {
		k, pause := in.currentState(), 2*in.interval
		switch {
		case !in.hasLeader(&k):
			in.refreshListed()
		case k.view.LeaderName == k.Name:
			strangers := in.refreshListed()
			for _, c := range append(in.contacts(), contact{Report: *in.report(&k)}) {
				strangers = slices.DeleteFunc(strangers, func(addr string) bool { return addr == c.Address })
			}
			in.survey(in.life.Ctx, strangers, askAll)
			pause = in.reportTimeout() / 2
		case k.conflict != "", in.cfg.Relocate != nil && !k.located: // a later answer of DNS may settle that
			in.refreshListed()
		}
		ended = in.life.Pause(in.life.Ctx, pause)
	}
}

// askAll is for a survey that needs every answer.
func askAll(census.Report) bool { return false }

// refreshListed looks Join up, and returns its addresses. A failure keeps the earlier ones.
func (in *Instance) refreshListed() []string {
	addrs, err := in.resolve(in.life.Ctx)
	in.noteLookUp(err)
	addrs = slices.Sorted(slices.Values(addrs))
	in.mu.Lock()
	defer in.mu.Unlock()
	if k := &in.mu.knowledge; (err == nil || len(addrs) > 0) && !slices.Equal(addrs, k.listed) {
		k.listed = addrs
		maps.DeleteFunc(in.mu.answers, func(addr string, _ listedAnswer) bool { return !slices.Contains(addrs, addr) })
		for _, addr := range addrs {
			if _, known := in.mu.answers[addr]; !known {
				in.mu.answers[addr] = listedAnswer{pending: true, at: time.Now()}
			}
		}
		in.noteNews()
	}
	in.mu.lookedUp = true
	return slices.Clone(in.mu.listed)
}

// listedAnswer is what an address behind Join has said last.
type listedAnswer struct {
	census.Answer
	pending bool // it is listed since at, and its first question is still open
	at      time.Time
}

func (in *Instance) noteAnswer(a census.Answer) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if old, listed := in.mu.answers[a.Address]; listed {
		if in.mu.answers[a.Address] = (listedAnswer{Answer: a, at: time.Now()}); (old.Err == nil) != (a.Err == nil) {
			in.noteNews()
		}
	}
}

// poll is a goroutine that reports to one address.
type poll struct {
	urgent atomic.Bool // it does not back off
	wake   chan struct{}
	stop   context.CancelFunc
}

// reportPause is the time from an answer of the leader to the next report. The packets of a report
// cost more than its contents, so a non-member reports half as often while no change is in sight.
func (in *Instance) reportPause(k *knowledge) time.Duration {
	if _, listed := k.view.Seat(k.Name); listed || k.view.Next.Action != autopilot.None || len(k.view.Missing) > 0 {
		return in.interval
	}
	return 2 * in.interval
}

// takeView stores a leader's view. The next one may take the pause, and one interval for its way. in.mu is held.
func (in *Instance) takeView(v *protocol.View) {
	k := &in.mu.knowledge
	k.view, k.viewAt, k.Roster = *v, time.Now(), v.Index
	k.viewDue = k.viewAt.Add(in.reportPause(k) + in.stretch(in.interval))
}

// wantedPolls names the leader. Once its view is overdue, it names others, too. An address is
// urgent if it may soon lead.
func (in *Instance) wantedPolls(k *knowledge) (urgent map[string]bool) {
	led, late := in.hasLeader(k), !time.Now().Before(k.viewDue)
	urgent = map[string]bool{}
	in.mu.Lock()
	for addr, a := range in.mu.answers { // a second cluster may answer only after this instance has joined the first
		if _, foreign := errors.AsType[*census.ForeignError](a.Err); !led || a.pending || foreign {
			urgent[addr] = false
		}
	}
	in.mu.Unlock()
	for _, s := range in.unheardVoters(k) {
		urgent[s.Address] = false
	}
	if !led { // DNS may not list it yet
		urgent[k.liveWriter()] = false
	}
	urgent[k.view.Leader] = led
	if late {
		for _, s := range k.view.Seats {
			urgent[s.Address] = led
		}
	}
	for _, c := range in.contacts() {
		if late || c.roster > k.view.Index {
			urgent[c.leader] = true
		}
		if late && c.Node != 0 {
			urgent[c.Address] = true
		}
	}
	delete(urgent, "")
	delete(urgent, k.Address)
	return urgent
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
	in.closeIdleLinks()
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
