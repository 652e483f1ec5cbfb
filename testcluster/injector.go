package testcluster

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Fault is a kind of fault that Explore injects.
type Fault string

const (
	// FaultPause freezes a process until its locks have expired. Its steps, lock calls and HTTP
	// traffic block. It often wakes between two steps of the next holder.
	FaultPause Fault = "pause"
	// FaultKill ends a process as kill -9 does, and starts another within 5 s. The steps of the
	// killed process fail, its connections break, and it releases nothing.
	FaultKill Fault = "kill"
	// FaultCut disconnects a process from the cluster for up to two TTLs, and blocks HTTP requests
	// to and from it. Its store operations (see [Step]) still succeed, but it loses the
	// notifications of PostgreSQL (see [Process.DialPostgreSQL]).
	FaultCut Fault = "network cut"
	// FaultLostAnswers drops the responses to a process's lock calls, and the HTTP responses that
	// it sends and receives, for up to two TTLs. The requests still take effect.
	FaultLostAnswers Fault = "lost answers"
	// FaultLeaderCrash crashes the raft leader, and restarts it within 5 s.
	FaultLeaderCrash Fault = "raft leader crash"
	// FaultRollingRestart replaces all processes gracefully, one by one. In half of the rollouts,
	// each new process starts before the old one stops.
	FaultRollingRestart Fault = "rolling restart"
	// FaultLostCommit breaks a connection of [Process.OpenDB] just before or just after a commit takes
	// effect, and the caller cannot tell which. A statement outside a transaction counts as a commit,
	// unless it begins with SELECT. If the process returns an error afterwards, it is restarted, even
	// without [WithRestarts]. The Tx method of fence.DB returns fence.ErrOutcomeUnknown for this fault.
	FaultLostCommit Fault = "lost commit"
)

func allFaults() []Fault {
	return []Fault{FaultPause, FaultKill, FaultCut, FaultLostAnswers, FaultLeaderCrash, FaultRollingRestart, FaultLostCommit}
}

// injection is one fault. The scenario's mutex guards successor and effect.
type injection struct {
	kind      Fault
	at        step          // without a site, it has struck at a random time
	successor *Process      // the first that has got a lock of the victim
	effect    eventLevel    // the most suspicious that it has had
	deliver   chan struct{} // closed when the steps that a pause has delayed may happen

	// A replay needs the rest.
	wake     wake
	injector string
	begun    time.Time
	dice     rand.PCG // as they were after the strike
}

// takenOverBy notes that p has got a lock of the victim, and reports whether it is the first. f may be nil.
func (f *injection) takenOverBy(p *Process) bool {
	if f == nil || f.successor != nil {
		return false
	}
	f.successor, f.effect = p, takeoverLevel
	return true
}

// injector injects one fault after the other.
type injector struct {
	*Scenario
	name   string
	source *rand.PCG // of dice
	dice   *rand.Rand
}

func (s *Scenario) newInjector(name string) injector {
	source := diceSource(s.seed, "injector", name)
	return injector{s, name, source, rand.New(source)}
}

// injectFaults returns when the last fault is healed. It runs two injectors, so that a fault can
// strike during the takeover that another has caused. Only one of them has the faults that concern
// all processes: the cluster keeps its quorum, and rollouts do not overlap.
func (s *Scenario) injectFaults() {
	kinds := slices.Clone(s.cfg.faults)
	if slices.Contains(kinds, FaultPause) {
		kinds = append(kinds, FaultPause, FaultPause) // it finds the most, and has the most variants
	}
	local := slices.DeleteFunc(slices.Clone(kinds), func(f Fault) bool { return f == FaultLeaderCrash || f == FaultRollingRestart })
	first, second := s.newInjector("first"), s.newInjector("second")
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() {
		time.Sleep(deliveryTime) // if both aim at the same first step, the scheduler must not decide between them
		if s.kind == replayTrial {
			second.replay()
			return
		}
		if s.debt != nil {
			return // a second fault would keep the successor from its work
		}
		second.open(FaultKill)
		second.sleepUpTo(s.cfg.duration / 2)
		second.run(local)
	})
	if s.kind == replayTrial {
		first.replay()
		return
	}
	if s.debt != nil {
		first.payDebt()
	} else if t := first.chooseOwed(); t != nil {
		first.inject(target{t, aim{kind: FaultPause}}, time.Until(s.faultsEnd))
	} else {
		first.open(FaultPause)
	}
	first.run(kinds)
	if s.debt != nil {
		first.ensureFault()
	}
}

// ensureFault is for a seed that has waited in vain, because the test's checks may expect a fault.
func (in injector) ensureFault() {
	in.mu.Lock()
	none := len(in.struck) == 0
	in.mu.Unlock()
	if f := (&injection{kind: in.cfg.faults[0]}); none && !in.t.Failed() && in.strikeNow(f) {
		in.complete(f)
	}
}

// open begins with work that happens once, such as a migration, until all of it has had this kind of
// fault. It is over before a shuffled round of faults would get to it.
func (in injector) open(kind Fault) {
	t, ok := in.choose(kind)
	in.mu.Lock()
	ok = ok && !t.repeats && t.tries() == 0
	in.mu.Unlock()
	if ok {
		in.inject(t, in.patience())
	}
}

func (in injector) inject(t target, limit time.Duration) {
	if f := (&injection{kind: t.kind}); slices.Contains(in.cfg.faults, t.kind) && in.strikeAtStep(f, t, limit) {
		in.complete(f)
	}
}

func (in injector) run(kinds []Fault) {
	for i := 0; len(kinds) > 0 && time.Now().Before(in.faultsEnd) && !in.t.Failed(); i = (i + 1) % len(kinds) {
		if i == 0 {
			in.dice.Shuffle(len(kinds), func(a, b int) { kinds[a], kinds[b] = kinds[b], kinds[a] })
		}
		f := &injection{kind: kinds[i]}
		t, aimed := in.choose(f.kind)
		switch {
		case f.kind == FaultLostCommit && !aimed:
			in.sleepUpTo(time.Second / 10) // without commits, it hardly takes time from the other faults
			continue
		case in.strikeAtAnyWrite(f), aimed && in.dice.IntN(5) > 0 && in.strikeAtStep(f, t, in.patience()), in.strikeNow(f):
			in.complete(f)
		}
		in.sleepUpTo(10 * time.Second)
	}
}

// strikeAtAnyWrite takes half of the faults. A pause comes before the write, and any other fault mostly after it.
func (in injector) strikeAtAnyWrite(f *injection) bool {
	a := aim{f.kind, f.kind != FaultPause && in.dice.IntN(4) > 0}
	return in.dice.IntN(2) == 0 && in.strikeAtWrite(f, a, in.patience(), func(*turn) bool { return true })
}

// replay injects this injector's part of the script. Without the other faults, the run takes another
// course. So each strikes at the next step of its site, in whichever process takes that.
func (in injector) replay() {
	for _, old := range in.script {
		if old.injector != in.name || in.t.Failed() {
			continue
		}
		if old.at.site == (site{}) {
			time.Sleep(time.Until(old.begun))
		} else {
			time.Sleep(time.Until(old.begun) - time.Second/2) // a step that comes only once may be early
		}
		if f := (&injection{kind: old.kind, wake: old.wake}); in.strikeLike(f, old.at) {
			*in.source = old.dice
			in.complete(f)
		}
	}
	time.Sleep(time.Until(in.faultsEnd))
}

func (in injector) strikeLike(f *injection, old step) bool {
	if old.site != (site{}) {
		return in.awaitStep(in.cfg.period(), func(at step) bool { return at.site == old.site && at.after == old.after && in.strike(f, at) })
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.ContainsFunc(in.processes, func(p *Process) bool { return p.index == old.process.index && in.strike(f, step{process: p}) })
}

func (in injector) sleepUpTo(d time.Duration) { time.Sleep(between(in.dice, d/10, d)) }

// patience is how long a fault waits for its step.
func (in injector) patience() time.Duration {
	return min(in.cfg.duration/5*2, time.Until(in.faultsEnd))
}

// strikeAtStep waits for a step of the target's site. One that does not come is absent until it comes again.
func (in injector) strikeAtStep(f *injection, t target, limit time.Duration) bool {
	skip := in.dice.IntN(4)
	struck := in.awaitStep(limit, func(at step) bool {
		if at.after != t.after {
			return false
		}
		skip--
		return (at.site == t.site || t.site == site{} && skip < 0) && in.strike(f, at)
	})
	in.mu.Lock()
	defer in.mu.Unlock()
	if struck {
		t.aimed[t.aim]++
		return true
	}
	in.miss(t.turn, limit)
	return false
}

// miss notes that a step has not come within limit. in.mu is held.
func (in injector) miss(t *turn, limit time.Duration) {
	in.absent[t] = true
	if limit >= in.cfg.duration/5 { // the end of the faults has not cut the wait short
		t.missed++
	}
}

func (in injector) strikeNow(f *injection) bool {
	in.sleepUpTo(time.Second)
	candidates := in.Processes()
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.ContainsFunc(in.dice.Perm(len(candidates)), func(i int) bool { return in.strike(f, step{process: candidates[i]}) })
}

// strike begins a fault, unless the process has one, is stopping, or may be deadlocked. in.mu is held.
func (in injector) strike(f *injection, at step) bool {
	p := at.process
	if p.fault != nil || p.stopping() || in.cycle.Load().includes(p) || f.kind == FaultLostCommit && !at.commits {
		return false
	}
	clear(p.firstSteps)
	p.fault, f.at, in.phase = f, at, faulting
	f.deliver, f.injector, f.begun = make(chan struct{}), in.name, time.Now()
	if !in.t.Failed() {
		in.struck = append(in.struck, f)
	}
	text := "FAULT " + string(f.kind)
	if at.after {
		text += ", after"
	} else if at.site != (site{}) {
		text += ", before"
	}
	in.timeline.add(event{level: faultLevel, fault: f, who: p.name, text: text, site: at.site})
	switch f.kind {
	case FaultPause:
		p.locks.Pause()
	case FaultKill:
		p.kill()
	case FaultCut:
		p.locks.Cut()
		if p.dialer != nil && p.dialer.BreakListeners() {
			p.storeFailed = true
		}
	case FaultLostAnswers:
		p.locks.DropAnswers()
	case FaultLostCommit:
		p.storeFailed = true
	}
	return true
}

// complete lets a fault last, and heals it.
func (in injector) complete(f *injection) {
	f.dice = *in.source
	if f.kind != FaultRollingRestart {
		defer in.disturb()()
	}
	switch f.kind {
	case FaultPause:
		in.awaitWake(f)
		close(f.deliver) // the process's clock still stands, so the contexts of its holds have not ended
		time.Sleep(deliveryTime)
	case FaultKill:
		in.sleepUpTo(5 * time.Second)
		in.replace(f.at.process)
		return
	case FaultCut, FaultLostAnswers:
		in.sleepUpTo(2 * in.longestTTL())
	case FaultLeaderCrash:
		in.cluster.keepsWindow.Store(true)
		member := in.cluster.CrashLeader()
		in.sleepUpTo(5 * time.Second)
		in.cluster.Restart(member)
	case FaultRollingRestart:
		in.rollOut(f)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.heal(f)
}

// heal ends a fault. in.mu is held.
func (in injector) heal(f *injection) {
	p := f.at.process
	in.timeline.add(event{level: faultLevel, fault: f, who: p.name, text: "end of " + string(f.kind)})
	p.fault = nil
	p.locks.machine.free()
}

// wake says when a pause ends: at a step of the lock's next holder, or else some time after the TTL.
type wake int

const (
	wakeAtRandom    wake = iota
	wakeBeforeSame       // just before the same step: both holders have read the same data
	wakeAfterSame        // just after it: the old value overwrites the new one
	wakeBeforeFirst      // before one of its first steps: until its first write, a store may know only the old token
	wakeLate
)

// awaitWake waits beyond the TTL, unless the lock's next holder comes to the awaited step sooner.
func (in injector) awaitWake(f *injection) {
	ttl := in.longestTTL()
	when := cmp.Or(f.wake, []wake{wakeBeforeSame, wakeBeforeSame, wakeBeforeFirst, wakeLate}[in.dice.IntN(4)])
	skip := in.dice.IntN(3)
	in.cover(func(c *coverage) { c.outlasted = max(c.outlasted, ttl) })
	atSameStep := func(at step) bool { return at.site == f.at.site && at.after == (when == wakeAfterSame) }
	woken := in.awaitStep(between(in.dice, ttl, ttl*3/2)+5*time.Second, func(at step) bool {
		if at.after && when != wakeAfterSame || at.process != f.successor {
			return false
		}
		skip--
		return when == wakeBeforeFirst && skip < 0 || when < wakeBeforeFirst && atSameStep(at)
	})
	in.mu.Lock()
	mayMeet := !woken && f.wake != wakeAtRandom && f.successor != nil && in.turns.get(f.at.site).repeats
	in.mu.Unlock()
	if mayMeet { // in a large service, the next holder needs longer to come to the same step
		in.awaitStep(in.cfg.period(), func(at step) bool { return at.process != f.at.process && atSameStep(at) })
	}
	if when == wakeAfterSame {
		time.Sleep(deliveryTime)
	}
}

func (in injector) rollOut(f *injection) {
	surge := in.dice.IntN(2) == 0
	for _, old := range slices.Insert(in.Processes(), 0, f.at.process) {
		if old != f.at.process && in.cycle.Load().includes(old) || !in.claim(old, f) {
			continue
		}
		if surge {
			in.replace(old)
			in.sleepUpTo(2 * time.Second)
		}
		in.timeline.add(event{who: old.name, text: "is told to stop"})
		old.service.cancel()
		<-old.exited
		if !surge {
			in.replace(old)
		}
		in.sleepUpTo(2 * time.Second)
	}
}

// claim waits until p has no fault but f. It reports false if p has ended by then.
func (in injector) claim(p *Process, f *injection) bool {
	for ; !p.stopping(); time.Sleep(time.Second) {
		in.mu.Lock()
		free := p.fault == nil || p.fault == f
		if free {
			p.fault = f
		}
		in.mu.Unlock()
		if free {
			return true
		}
	}
	return false
}
