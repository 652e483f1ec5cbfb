package testcluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
)

// lockCall is an Acquire of a process. It does not change.
type lockCall struct {
	client.AcquireRequest
	ctx       context.Context
	process   *Process
	goroutine string
	begun     time.Time
	checked   *lockcheck.Grant // nil without CheckLocks
}

func (c *lockCall) share() command.Share {
	return command.Share{Weight: c.Weight, Limit: c.Limit}.Normal()
}

func (c *lockCall) ttl() time.Duration { return cmp.Or(c.TTL, defaultTTL) }

// lockGrant is a grant to a process. The scenario's mutex guards it.
type lockGrant struct {
	*lockCall
	token      int64
	expires    time.Time
	lastStep   time.Time // with its context
	renewed    bool
	released   bool // before it expired
	askedAgain bool // by its own process
	// nestings are waits of its goroutine with another context. They count if that goroutine also
	// releases it, because otherwise it may have passed the lock on.
	nestings []lockcheck.Nesting
}

// holding is the newest exclusive grant of a lock.
type holding struct {
	process *Process
	token   int64
}

// liveGrants returns those that have not expired, the oldest first. s.mu is held.
func (s *Scenario) liveGrants() []*lockGrant {
	now := time.Now()
	s.grants = slices.DeleteFunc(s.grants, func(g *lockGrant) bool { return g.expires.Before(now) })
	return s.grants
}

// noteCall lists a call until end is called.
func (s *Scenario) noteCall(call *lockCall) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var holder *Process
	for _, g := range s.liveGrants() {
		if g.LockID == call.LockID && (g.Limit != client.Unlimited || call.Limit != client.Unlimited) {
			holder = g.process
			g.askedAgain = g.askedAgain || holder == call.process && !call.share().IsSet() && g.RequestID != call.RequestID
		}
	}
	if holder != nil && call.Wait && call.process.Running() {
		s.timeline.add(event{who: call.process.name, text: fmt.Sprintf("waits for %q, which %s holds", call.LockID, holder.name)})
	}
	s.calls = append(s.calls, call)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.calls = slices.DeleteFunc(s.calls, func(other *lockCall) bool { return other == call })
	}
}

func (s *Scenario) noteGrant(call *lockCall, lock *client.Lock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.granted = true
	if !s.isMarker(call) {
		s.ttl = max(s.ttl, call.ttl())
	}
	p, token := call.process, lock.Version
	e := event{who: p.name, text: fmt.Sprintf("gets %q with token %d", call.LockID, token)}
	for _, g := range s.liveGrants() {
		if g.token == token && g.process != p {
			e.text += ", THE SAME GRANT as " + g.process.name
		}
	}
	if last := s.holders[call.LockID]; call.share().IsSet() {
		e.text += ", shared"
	} else if token > last.token {
		s.holders[call.LockID] = holding{p, token}
		if last.process != nil && last.process != p && last.process.fault.takenOverBy(p) {
			e.level, e.fault = takeoverLevel, last.process.fault
		}
	}
	if !isRecord(&client.LockInfo{LockID: call.LockID, Metadata: call.Metadata}) {
		p.grants[token] = &lockGrant{lockCall: call, token: token, expires: lock.ExpiresAt}
		s.grants = append(s.grants, p.grants[token])
		if call.checked != nil {
			p.held = append(p.held, p.grants[token])
		}
	}
	s.timeline.add(e)
}

func (s *Scenario) noteRenewal(lock *client.Lock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.grants {
		if g.token == lock.Version {
			g.expires, g.renewed = lock.ExpiresAt, true
		}
	}
}

// noteRelease forgets a grant, unless a fault may keep the release from arriving.
func (s *Scenario) noteRelease(lock string, grant holding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, blocked := grant.process.locks.machine.open(); blocked != nil {
		return
	}
	if s.holders[lock] == grant {
		s.holders[lock] = holding{token: grant.token}
	}
	released := func(g *lockGrant) bool { return g.token == grant.token }
	if i := slices.IndexFunc(s.grants, released); i >= 0 {
		s.covered.noteLock(lock, s.grants[i].ttl())
		s.grants[i].released = s.grants[i].expires.After(time.Now())
		s.grants = slices.DeleteFunc(s.grants, released)
		s.timeline.add(event{who: grant.process.name, text: fmt.Sprintf("releases %q", lock)})
	}
}

// grantsOf returns the live grants of p that are among holds, or else all of them. s.mu is held.
func (s *Scenario) grantsOf(p *Process, holds []diagnostics.Hold) []*lockGrant {
	var held, others []*lockGrant
	for _, g := range s.liveGrants() {
		if g.process == p && g.isIn(holds) {
			held = append(held, g)
		} else if g.process == p {
			others = append(others, g)
		}
	}
	if held == nil {
		return others
	}
	return held
}

// noteWork records a step whose context belongs to holds. s.mu is held.
func (s *Scenario) noteWork(at step, holds []diagnostics.Hold) {
	switch {
	case at.site.minor:
	case at.grants != nil:
		s.worked[at.site] = time.Now()
	default:
		s.unlocked[at.site] = unlockedStep{at.process, time.Now()}
	}
	if s.kind == baselineTrial && !slices.ContainsFunc(at.grants, func(g *lockGrant) bool { return g.isIn(holds) }) {
		s.baseline.noteGuards(at)
	}
	for _, g := range s.liveGrants() {
		if g.isIn(holds) {
			g.lastStep = time.Now()
			s.covered.noteLock(g.LockID, g.ttl())
		}
	}
}

func (g *lockGrant) isIn(holds []diagnostics.Hold) bool {
	return slices.ContainsFunc(holds, func(h diagnostics.Hold) bool { return h.Token == g.token })
}

func (s *Scenario) longestTTL() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.ttl, defaultTTL)
}
