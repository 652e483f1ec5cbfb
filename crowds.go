package raftlock

import (
	"slices"

	"github.com/raftlock/raftlock/internal/model/command"
)

// A crowd is very many keys of about one instant. A new term makes one: it gives all waiters the
// same end. The first entry after that instant must correct each outdated key, and a million take
// a second. So the table corrects them ahead of their time.
const (
	crowdKeys  = 32 << 10                     // a slot with more keys is a crowd; steady calls make far fewer
	crowdLooks = 8 << 10                      // keys that one Tidy compares with their records
	crowdScan  = 8 * crowdLooks               // keys that it visits to find them
	crowdAhead = command.Span(30_000_000_000) // how early it begins
)

// Tidy implements fsm.Machine.
func (t *table) Tidy(now command.Time) {
	t.nextDeadline(now)
	t.correctAhead(now.Plus(crowdAhead), crowdKeys)
}

// correctAhead corrects some outdated keys up to limit, in slots that have more than most keys.
func (t *table) correctAhead(limit command.Time, most int32) {
	h := &t.ends
	if h.len() <= int(most) || slices.Max(h.inSlot[:]) <= most {
		return
	}
	for visits, looks := min(crowdScan, h.len()), crowdLooks; visits > 0 && looks > 0; visits-- {
		h.ahead %= h.len()
		if d := *h.at(h.ahead); d.end <= limit && h.inSlot[slotOf(d.end)] > most {
			if looks--; !t.isReal(&d) {
				h.remove(h.ahead)
				t.correct(&d)
				continue // another key has taken its place
			}
		}
		h.ahead++
	}
}
