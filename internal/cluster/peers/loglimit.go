package peers

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
)

// logLimiter keeps the log readable when peers meet at every tick and cannot come to
// terms: what was said already is not said again for a while.
type logLimiter struct {
	clock clock.Clock

	mu   sync.Mutex
	said map[string]time.Time // when each text was last said
}

const (
	// silence is how long a text is not said again.
	silence = time.Minute
	// maxSaid is how many texts are said in that time, since peers choose them.
	maxSaid = 100
)

// isNew reports whether a text is to be said now.
func (r *logLimiter) isNew(text string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.clock.Now()
	if at, ok := r.said[text]; ok && now.Sub(at) < silence {
		return false
	}
	maps.DeleteFunc(r.said, func(_ string, at time.Time) bool { return now.Sub(at) >= silence })
	if len(r.said) >= maxSaid {
		return false
	}
	if r.said == nil {
		r.said = map[string]time.Time{}
	}
	r.said[strings.Clone(text)] = now // text may be cut from a long one
	return true
}
