package replica

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/fsm"
)

func TestFloorByClock(t *testing.T) {
	const hour, day = int64(time.Hour / time.Microsecond), fsm.TokenLead
	const begin = 20_000 * day
	for name, c := range map[string]struct{ wall, lastWall, lastToken, want int64 }{
		"a new table":                  {begin, 0, 0, begin},
		"tokens follow the clock":      {begin + hour, begin, begin + 5, begin + hour},
		"the same after a snapshot":    {begin + 1, 0, begin, begin + 1},
		"a young cluster":              {begin + 10*hour, begin, begin + day, begin + day + hour},
		"only the time since an entry": {begin + 15*hour, begin + 5*hour, begin + day, begin + day + hour},
		"young, after a snapshot":      {begin + 10*hour, 0, begin + day, begin + day + hour},
		"the last clock was far back":  {begin + 10*hour, 1, begin + day, begin + day + hour},
		"the clock has just caught up": {begin + 25*hour, begin, begin + day, begin + day + 5*hour/2},
		"the clock is ahead for good":  {begin + 27*hour, begin, begin + day, begin + 27*hour},
	} {
		if got := floorByClock(c.wall, c.lastWall, c.lastToken); got != c.want {
			t.Errorf("%s: the floor is off by %d", name, got-c.want)
		}
	}
}

// A recovery from any older state begins at the clock plus the lead, and must be above all floors.
func TestFloorsStayWithinTheLead(t *testing.T) {
	const begin = 20_000 * fsm.TokenLead
	for _, afterSnapshots := range []bool{false, true} {
		token, last := begin+fsm.TokenLead, begin
		for wall := begin + 1; wall < begin+2*fsm.TokenLead; wall += time.Minute.Microseconds() {
			if afterSnapshots {
				last = 0
			}
			if token, last = max(token, floorByClock(wall, last, token)), wall; token >= wall+fsm.TokenLead {
				t.Fatalf("after %d µs, the tokens lead by %d µs", wall-begin, token-wall)
			}
		}
	}
}
