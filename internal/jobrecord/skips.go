package jobrecord

import (
	"fmt"
	"time"
)

// Skips counts the due times of a job that were never started.
type Skips struct {
	Count int64
	Last  time.Time
	// Until is where the next count begins. It is after Last if the expression has changed.
	Until time.Time
}

func (s Skips) encode() string { return fmt.Sprint(s.Count, s.Last.Unix(), s.Until.Unix()) }

// decodeSkips returns zero for a bad text, because a statistic must not stop a job.
func decodeSkips(text string) Skips {
	if text == "" {
		return Skips{}
	}
	var count, last, until int64
	_, err := fmt.Sscan(text, &count, &last, &until)
	s := Skips{count, time.Unix(last, 0).UTC(), time.Unix(until, 0).UTC()}
	if err != nil || count < 0 || !fitsJSON(s.Last) {
		return Skips{}
	}
	return s
}
