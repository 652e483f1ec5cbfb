package peers

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"unicode"

	"github.com/raftlock/raftlock/internal/base/sockerr"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// missing is whom a first start waits for, and why. The first start needs all members
// at the same time, so its operator must know who is not there.
type missing struct {
	mu  sync.Mutex
	why map[string]string // by member that was asked: its address and what went wrong, or ""
}

// errNoAnswerYet lets health name a silent member at once, not only after GreetLimit.
var errNoAnswerYet = errors.New("no answer yet")

func (m *missing) wasAsked(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, asked := m.why[name]
	return asked
}

// note keeps what came of asking a member; a nil error means that it is there. It returns
// whom the first start waits for now, each with address and reason.
func (m *missing) note(name, addr string, err error) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.why == nil {
		m.why = map[string]string{}
	}
	if m.why[name] = ""; err != nil {
		m.why[name] = fmt.Sprintf("%s (%s: %s)", name, addr, plainly(err))
	}
	var list []string
	for _, name := range membership.Names(m.why) {
		if why := m.why[name]; why != "" {
			list = append(list, why)
		}
	}
	if len(list) == 0 {
		return "this member is starting"
	}
	return "the first start waits for " + strings.Join(list, ", ")
}

// plainly is why a member could not be met, as one line of UTF-8. A stranger at its address
// can choose that text, and the status repeats it.
func plainly(err error) string {
	return strings.Map(func(r rune) rune { // Map also replaces what is not UTF-8
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, fmt.Sprintf("%.*s", maxLine, causeOf(err)))
}

// causeOf is the text of an error without the layers that it came through.
func causeOf(err error) string {
	if sockerr.Is(err, syscall.ECONNREFUSED) {
		return "connection refused" // also on Windows
	}
	cause := err
	for next := errors.Unwrap(cause); next != nil; next = errors.Unwrap(cause) {
		cause = next
	}
	switch cause {
	case context.DeadlineExceeded:
		return "no answer"
	case startup.ErrRefused, startup.ErrVacant, membership.ErrDiskLost, membership.ErrRemoved: // the peer's words stand around them
		text := err.Error()
		if _, said, ok := strings.Cut(text, startup.ErrRefused.Error()+": "); ok {
			return said
		}
		return text
	}
	return cause.Error()
}
