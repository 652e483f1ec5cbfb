package clock

import (
	"container/heap"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// crowd is how many jobs must wait before any of them starts early.
	crowd = 64
	// batch is how many jobs start early at once. The next batch waits until at most so many
	// run. Two batches fit into the window of a stream of calls.
	batch = 500
	// A job may start early by a slackShare-th of its wait.
	slackShare = 8
)

// Agenda runs any number of functions on one timer. Each runs in a goroutine of its own, so one
// that blocks delays no other. An agenda without entries has no goroutine, and soon no timer. Its
// methods may be called concurrently.
//
// Nothing starts late. An alarm starts at its time. A job does, too, unless many jobs wait.
// Then they start a little early, in batches, so that their calls share messages.
type Agenda struct {
	clock   Clock
	timeout atomic.Pointer[timeout] // the latest; see Clock.Detach

	mu struct {
		sync.Mutex
		alarms, jobs entries
		running      int       // jobs
		timer        *Timer    // nil if there are no entries since it fired
		armed        time.Time // when the timer fires
	}
}

// Entry is an alarm or a job. It does nothing until Set is called.
type Entry struct {
	agenda *Agenda
	queue  *entries
	run    func()

	// The agenda's mutex guards these.
	at    time.Time
	slack time.Duration
	index int // in queue; -1 while it is not set
}

// Shared returns the same clock with one agenda for all its copies.
func (c Clock) Shared() Clock {
	if c.agenda == nil {
		c.agenda = &Agenda{clock: c}
	}
	return c
}

// SharedWith is Shared, but takes the agenda of other if that tells the same time.
func (c Clock) SharedWith(other Clock) Clock {
	if c.agenda == nil && c.warp == other.warp {
		c = other
	}
	return c.Shared()
}

// Agenda returns the agenda of a shared clock, and a new one for any other.
func (c Clock) Agenda() *Agenda { return c.Shared().agenda }

// Alarm returns an entry that runs f at its time.
func (a *Agenda) Alarm(f func()) *Entry {
	return &Entry{agenda: a, queue: &a.mu.alarms, run: f, index: -1}
}

// Job returns an entry that runs f at its time, or up to an eighth of its wait sooner.
func (a *Agenda) Job(f func()) *Entry {
	return &Entry{agenda: a, queue: &a.mu.jobs, index: -1, run: func() {
		defer a.jobEnded()
		f()
	}}
}

// Set has the entry run once after d, instead of at the time that it had.
func (e *Entry) Set(d time.Duration) {
	a := e.agenda
	at := a.clock.Now().Add(d)
	a.mu.Lock()
	defer a.mu.Unlock()
	e.at, e.slack = at, max(0, d/slackShare)
	if e.index < 0 {
		heap.Push(e.queue, e)
	} else {
		heap.Fix(e.queue, e.index)
	}
	a.arm()
}

// Stop keeps the entry from running, unless it has been started.
func (e *Entry) Stop() {
	a := e.agenda
	a.mu.Lock()
	defer a.mu.Unlock()
	if e.index >= 0 {
		heap.Remove(e.queue, e.index)
		a.arm()
	}
}

func (a *Agenda) jobEnded() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.running--
	a.arm()
}

// nextBatch is when jobs start early next. False means that they do not. a.mu is held.
func (a *Agenda) nextBatch() (time.Time, bool) {
	if len(a.mu.jobs) < crowd || a.mu.running > batch {
		return time.Time{}, false
	}
	first := a.mu.jobs[0]
	return first.at.Add(-first.slack / 2), true // the other half is for the batches that follow
}

// next is when something starts next. False means that there are no entries. a.mu is held.
func (a *Agenda) next() (time.Time, bool) {
	next, ok := a.nextBatch()
	for _, queue := range [...]entries{a.mu.alarms, a.mu.jobs} {
		if len(queue) > 0 && (!ok || queue[0].at.Before(next)) {
			next, ok = queue[0].at, true
		}
	}
	return next, ok
}

// arm sees to it that the timer fires in time. It may fire too early. a.mu is held.
func (a *Agenda) arm() {
	switch next, ok := a.next(); {
	case !ok && a.clock.warp != nil: // tests count its timers
		a.disarm()
	case !ok: // short holds come and go, and the next one can use the timer
	case a.mu.timer == nil:
		a.mu.timer, a.mu.armed = new(a.clock.AfterFunc(next.Sub(a.clock.Now()), a.fire)), next
	case next.Before(a.mu.armed):
		a.mu.armed = next
		a.mu.timer.Reset(next.Sub(a.clock.Now()))
	}
}

func (a *Agenda) disarm() {
	if a.mu.timer != nil {
		a.mu.timer.Stop()
		a.mu.timer = nil
	}
}

// fire starts what is due, alarms first.
func (a *Agenda) fire() {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.clock.Now()
	for len(a.mu.alarms) > 0 && !a.mu.alarms[0].at.After(now) {
		go heap.Pop(&a.mu.alarms).(*Entry).run()
	}
	room := 0
	if at, ok := a.nextBatch(); ok && !at.After(now) {
		room = batch
	}
	for ; len(a.mu.jobs) > 0 && a.mu.jobs[0].startsBy(now, room > 0); room-- {
		a.mu.running++
		go heap.Pop(&a.mu.jobs).(*Entry).run()
	}
	a.disarm()
	a.arm()
}

func (e *Entry) startsBy(now time.Time, early bool) bool {
	return !e.at.After(now) || early && !e.at.After(now.Add(e.slack))
}

// entries is a heap with the earliest entry first.
type entries []*Entry

func (q entries) Len() int           { return len(q) }
func (q entries) Less(i, j int) bool { return q[i].at.Before(q[j].at) }

func (q entries) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

func (q *entries) Push(x any) {
	e := x.(*Entry)
	e.index = len(*q)
	*q = append(*q, e)
}

func (q *entries) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	(*q)[last], e.index = nil, -1
	*q = (*q)[:last]
	return e
}
