package mutex

import "time"

// marginDecay is the part of a margin that each finished use takes away.
const marginDecay = 64

// margin is how much time a caller of one name should have left at its turn. It learns only from work
// that a deadline has interrupted after a wait, so it is zero as long as the order does no harm.
type margin struct {
	time.Duration
	harmed bool // the last use was such work
}

// interrupted takes in a use that had too little time. Any work may hang once, so that counts only
// the second time in a row, or if the margin was nearly right.
func (m *margin) interrupted(had, waited time.Duration) {
	harmed := waited > had/4
	if harmed && (m.harmed || had < 2*m.Duration) {
		m.Duration = max(m.Duration, 2*had)
	}
	m.harmed = harmed
}

// finished takes in a use that had enough time.
func (m *margin) finished() { *m = margin{Duration: m.Duration - m.Duration/marginDecay} }
