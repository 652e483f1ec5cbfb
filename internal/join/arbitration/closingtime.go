package arbitration

import (
	"context"
	"errors"
	"time"

	"github.com/raftlock/raftlock/arbiter"
)

const (
	// closePatience is how long a voter that has stopped waits for an answer. After an error, it is all that is left.
	closePatience = 3 * time.Second
	// closeLimit bounds the whole for an arbiter that is slow, but answers. Without the mark, a start
	// elsewhere would wait as after a crash.
	closeLimit = 15 * time.Second
)

// closingTime is the time for the requests that mark the record as closed.
type closingTime struct {
	patience  time.Duration
	end       time.Time
	slowest   time.Duration // of the requests that were answered
	hasFailed bool
}

func newClosingTime(stretch func(time.Duration) time.Duration) *closingTime {
	return &closingTime{patience: stretch(closePatience), end: time.Now().Add(stretch(closeLimit))}
}

// spend makes one request.
func (t *closingTime) spend(request func(context.Context) error) error {
	begun := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), min(t.patience, t.left()))
	defer cancel()
	err := request(ctx)
	switch {
	case err == nil, errors.Is(err, arbiter.ErrConflict):
		t.slowest = max(t.slowest, time.Since(begun))
	case !t.hasFailed:
		t.hasFailed, t.end = true, time.Now().Add(min(t.left(), t.patience-time.Since(begun)))
	}
	return err
}

func (t *closingTime) left() time.Duration { return time.Until(t.end) }

const (
	// requestsOfTheMark is one more row, and then the mark with one conflict.
	requestsOfTheMark = 4
	// requestsOfARepeat also reads the rows again, and clears those of the first try.
	requestsOfARepeat = 40
)

// allows reports whether there is time for so many requests, with a reserve.
func (t *closingTime) allows(requests int) bool {
	return t.left() > max(time.Duration(requests)*t.slowest, t.patience/3)
}
