package jobrecord

import (
	"fmt"
	"strings"
	"time"
)

const (
	// longestRollout is how long two expressions may alternate before they count as two jobs.
	longestRollout = time.Hour
	// Idle instances with different expressions replace each other's about once a minute. A gap
	// counts for at most maxStep, so that one long run in a rollout does not. maxGap ends the series.
	maxStep, maxGap = 5 * time.Minute, 15 * time.Minute
)

// Rival is the expression that a record had before its current one.
type Rival struct {
	Schedule string
	Replaced time.Time
	// For is how long the record's expression has kept changing.
	For time.Duration
}

// Replace returns the record with another expression.
func (r Record) Replace(schedule string, now time.Time) Record {
	next := Rival{Schedule: r.Schedule, Replaced: now}
	if r.alternates(now) {
		next.For = r.Rival.For + min(max(0, now.Sub(r.Rival.Replaced)), maxStep)
	}
	r.Schedule, r.Rival = schedule, next
	return r
}

// alternates allows for the last run, during which nobody replaces the expression.
func (r Record) alternates(now time.Time) bool {
	return now.Sub(r.Rival.Replaced) <= maxGap+time.Duration(r.TookMillis)*time.Millisecond
}

// OtherSchedule returns the expression that has alternated with the record's for longer than a rollout, or "".
func (r Record) OtherSchedule(now time.Time) string {
	if r.Rival.For < longestRollout || !r.alternates(now) {
		return ""
	}
	return r.Rival.Schedule
}

func (r Rival) encode() string {
	return Text(fmt.Sprintf("%d %d,%s", r.Replaced.Unix(), r.For.Milliseconds(), r.Schedule))
}

// decodeRival returns zero for a bad text.
func decodeRival(text string) Rival {
	numbers, schedule, found := strings.Cut(text, ",")
	if !found {
		return Rival{}
	}
	var replaced, millis int64
	if _, err := fmt.Sscan(numbers, &replaced, &millis); err != nil {
		return Rival{}
	}
	return Rival{schedule, time.Unix(replaced, 0).UTC(), time.Duration(millis) * time.Millisecond}
}
