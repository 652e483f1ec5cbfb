package contacts

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/join/census"
)

// Listing has the addresses behind Join, and what each has said last.
type Listing struct {
	mu       sync.Mutex
	lookedUp bool     // the first look-up is over
	addrs    []string // sorted
	answers  map[string]listedAnswer
}

type listedAnswer struct {
	census.Answer
	pending bool // it is listed since at, and its first question is still open
	at      time.Time
}

// Update takes the result of a look-up, and returns the addresses. A failure without any keeps the earlier ones.
func (l *Listing) Update(found []string, err error) (addrs []string, changed bool) {
	found = slices.Sorted(slices.Values(found))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lookedUp = true
	failed := err != nil && len(found) == 0
	if failed || slices.Equal(found, l.addrs) {
		return slices.Clone(l.addrs), false
	}
	answers := map[string]listedAnswer{}
	for _, addr := range found {
		a, known := l.answers[addr]
		if !known {
			a = listedAnswer{pending: true, at: time.Now()}
		}
		answers[addr] = a
	}
	l.addrs, l.answers = found, answers
	return slices.Clone(found), true
}

// Note takes the answer of an address, if that is listed. It reports whether the address has begun or ceased to fail.
func (l *Listing) Note(a census.Answer) (news bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	old, listed := l.answers[a.Address]
	if !listed {
		return false
	}
	l.answers[a.Address] = listedAnswer{Answer: a, at: time.Now()}
	return (old.Err == nil) != (a.Err == nil)
}

// Answers returns those that are younger than maxAge. They are complete when each address but own
// has answered, or has had patience to do so.
func (l *Listing) Answers(own string, patience, maxAge time.Duration) (answers []census.Answer, complete bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	complete = l.lookedUp
	for _, addr := range l.addrs {
		switch a := l.answers[addr]; {
		case a.pending:
			complete = complete && (addr == own || time.Since(a.at) >= patience)
		case time.Since(a.at) < maxAge:
			answers = append(answers, a.Answer)
		}
	}
	return answers, complete
}

// ToAsk returns the addresses that are worth a question. With a leader, those are the new ones, and those
// of a second cluster: that may answer only after this instance has joined the first.
func (l *Listing) ToAsk(hasLeader bool) (addrs []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr, a := range l.answers {
		if _, foreign := errors.AsType[*census.ForeignError](a.Err); !hasLeader || a.pending || foreign {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}
