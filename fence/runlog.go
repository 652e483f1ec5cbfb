package fence

import (
	"database/sql"
	"strings"
	"sync"

	"github.com/raftlock/raftlock/internal/base/grantinfo"
)

// maxRuns bounds the memory of a runLog. A loop repeats its call long before that.
const maxRuns = 1024

// A runLog counts the calls of Once that have not failed. It tells a second call in one run
// from a repeat of the run, which has a new token. Its methods do nothing on nil.
type runLog struct {
	mu    sync.Mutex
	calls map[runKey]int
}

type runKey struct {
	pool        *sql.DB
	table, name string
	token, due  int64
}

// runLogFor prefers the log of the grant, which covers all DBs of a run. It returns nil if the call need not be counted.
func (c call) runLogFor(g grantinfo.Grant) *runLog {
	switch {
	case c.due == nil || g.Lasts: // a leader may ask again and again whether a time is done
		return nil
	case g.Runs == nil:
		return c.runs
	}
	g.Runs.CompareAndSwap(nil, new(runLog))
	return g.Runs.Load().(*runLog)
}

// add counts a call, and reports whether the log has had one like it.
func (l *runLog) add(c call) (isRepeated bool) { return l.change(c, 1) > 1 }

// remove is for a call that has failed, so that its caller may try again.
func (l *runLog) remove(c call) { l.change(c, -1) }

func (l *runLog) change(c call, by int) (count int) {
	if l == nil {
		return 0
	}
	key := runKey{c.pool, c.table, strings.Clone(c.name), c.token, c.due.UnixNano()}
	l.mu.Lock()
	defer l.mu.Unlock()
	count = l.calls[key] + by
	if count <= 0 {
		delete(l.calls, key)
		return 0
	}
	if l.calls == nil || len(l.calls) >= maxRuns {
		l.calls = map[runKey]int{}
	}
	l.calls[key] = count
	return count
}
