package guard

import (
	"maps"
	"sync"
	"time"
)

const (
	// The audit log takes refusalBurst refusals of one caller at once, then one a second.
	refusalBurst = 100
	// maxRefusing is how many refusals of all callers may be written at a time. If the audit
	// log hangs, only these calls stay.
	maxRefusing = 256
	// forgetAfter is when an account that is not in use may be dropped. All its
	// allowances are full again by then.
	forgetAfter = refusalBurst * time.Second
)

// accounts count what each identity uses at this member.
type accounts struct {
	mu       sync.Mutex
	byName   map[string]*account
	sweepAt  int // the size at which unused accounts are dropped
	refusing int // refusals that are being written
}

type account struct {
	used        time.Time
	calls       [callKinds]allowance
	refusals    allowance
	skipped     int // refusals that the audit log did not get
	connections int64
	waitBytes   int64 // of open calls that may wait
	openBytes   int64 // of the other open calls
}

// allowance is a token bucket. The zero value is full.
type allowance struct {
	spent float64
	at    time.Time
}

func (a *allowance) take(now time.Time, perSecond, burst int64) bool {
	a.spent = max(0, min(a.spent, float64(burst))-now.Sub(a.at).Seconds()*float64(perSecond))
	a.at = now
	if a.spent+1 > float64(burst) {
		return false
	}
	a.spent++
	return true
}

// of returns the account of a name. The caller has mu.
func (s *accounts) of(name string) *account {
	now := time.Now()
	a := s.byName[name]
	if a == nil {
		s.makeRoom(now)
		a = &account{}
		s.byName[name] = a
	}
	a.used = now
	return a
}

func (s *accounts) makeRoom(now time.Time) {
	if s.byName == nil {
		s.byName = map[string]*account{}
	}
	if len(s.byName) < s.sweepAt {
		return
	}
	maps.DeleteFunc(s.byName, func(_ string, a *account) bool {
		return a.connections == 0 && a.waitBytes == 0 && a.openBytes == 0 && now.Sub(a.used) > forgetAfter
	})
	s.sweepAt = 2*len(s.byName) + 64
}

// call reports whether an identity may make one more call.
func (s *accounts) call(name string, kind callKind, perSecond int64) bool {
	if perSecond == 0 {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.of(name)
	return a.calls[kind].take(a.used, perSecond, perSecond)
}

// connect counts a connection, if the limit allows one more.
func (s *accounts) connect(name string, limit int64) (closed func(), ok bool) {
	return s.hold(name, func(a *account) *int64 { return &a.connections }, 1, limit)
}

// open counts the memory of a call, if the limit allows it. Calls that may wait count separately.
func (s *accounts) open(name string, mayWait bool, bytes, limit int64) (ended func(), ok bool) {
	if mayWait {
		return s.hold(name, func(a *account) *int64 { return &a.waitBytes }, bytes, limit)
	}
	return s.hold(name, func(a *account) *int64 { return &a.openBytes }, bytes, limit)
}

// hold adds n to a count until release is called. A limit of 0 is none.
func (s *accounts) hold(name string, countOf func(*account) *int64, n, limit int64) (release func(), ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	count := countOf(s.of(name))
	if limit != 0 && *count+n > limit {
		return nil, false
	}
	*count += n
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		*count -= n
	}, true
}

// refusal reports whether the audit log takes another refusal of a caller, and how many
// it has not taken since the last one. If it does, call written after the line.
func (s *accounts) refusal(name string) (skipped int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.of(name)
	if s.refusing >= maxRefusing || !a.refusals.take(a.used, 1, refusalBurst) {
		a.skipped++
		return 0, false
	}
	s.refusing++
	skipped, a.skipped = a.skipped, 0
	return skipped, true
}

func (s *accounts) written() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusing--
}
