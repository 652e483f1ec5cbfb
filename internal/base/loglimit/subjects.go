package loglimit

import "time"

const (
	subjectWindow     = time.Hour
	subjectsPerWindow = 10
)

// subjects are those that AdmitHourly has admitted in its window.
type subjects struct {
	begun time.Time
	seen  map[string]bool
}

// AdmitHourly reports whether to log a mistake that lasts. It admits each subject once in an hour, and ten
// subjects in all. These lines do not count against the limiter's others.
func (l *Limiter) AdmitHourly(subject string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.subjects
	if s.seen == nil || now.Sub(s.begun) >= subjectWindow {
		s.begun, s.seen = now, map[string]bool{}
	}
	if s.seen[subject] || len(s.seen) == subjectsPerWindow {
		return false
	}
	s.seen[subject] = true
	return true
}
