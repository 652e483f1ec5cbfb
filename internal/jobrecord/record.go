package jobrecord

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
)

// State says what has become of a record's due time.
type State string

// The states. A job whose instance has died stays Started.
const (
	Started State = input.JobStarted
	Failed  State = "failed"
	Done    State = "done"
)

// Grant is the lock that stores a record or a control.
type Grant struct {
	Lock  string
	Token int64
	// Written is by the leader's clock, Expires by the reader's.
	Written, Expires time.Time
}

func grantOf(lock *client.LockInfo) Grant {
	return Grant{Lock: lock.LockID, Token: lock.Version, Written: lock.AcquiredAt, Expires: lock.ExpiresAt}
}

// Record is the state of a job at one moment.
type Record struct {
	Grant

	// Due is the newest due time that was started. A new job is Done at its first deployment.
	Due   time.Time
	State State
	// Revision grows with each start and end of a run.
	Revision int64
	// Failures and Interruptions count the runs of Due that have failed, or have had no result.
	Failures, Interruptions int64
	// RetryAt is when a Failed run is repeated. A Started run has it once its interruption was noticed.
	RetryAt time.Time

	// Schedule is the writer's expression and time zone. No time up to Changed is due by it.
	Schedule string
	Changed  time.Time
	// Next is when the writer expects the next run.
	Next time.Time
	// Owed is the first due time that was started since the last success.
	Owed time.Time

	SucceededAt, FailedAt time.Time
	Error                 string

	// GaveUp is the last due time that is Done without a success. The next success clears it.
	GaveUp time.Time
	// Claim names the call of Run that will start the run at Next. It only saves work: the lock decides.
	Claim string
	// Streak counts the attempts since the last success that have failed, or ended with a crash or a lost lock.
	Streak int64
	// TookMillis is the duration of the last success.
	TookMillis int64
	History    History

	// Releases up to 30c7e726 drop the fields below, too.

	Skips Skips
	Rival Rival
	// Doubled says that one client runs this name twice. A new instance or run sets it anew.
	Doubled bool
	// Limited says that a Started run counts against a limit of attempts, so its writer waits for the arbiter.
	Limited bool
}

// ClockTolerance is by how much clocks may differ before that is a fault.
const ClockTolerance = time.Minute

// IsRunning reports whether a run has begun, and nobody has recorded its end.
func (r Record) IsRunning() bool { return r.State == Started && r.RetryAt.IsZero() }

// Ahead is how long a record from the future keeps its job from running, or 0. The leader's
// clock must agree with now, so that one slow clock raises no alarm.
func (r Record) Ahead(now time.Time) time.Duration {
	if ahead := Later(r.Due, r.Changed).Sub(Later(now, r.Written)); ahead > ClockTolerance {
		return ahead
	}
	return 0
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Compare orders the records of one job. A success beats all other news of its due time.
// A new job's record never replaces another, because it would skip due times.
func Compare(a, b Record) int {
	if a.Revision == 0 || b.Revision == 0 {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), b.Due.Compare(a.Due), cmp.Compare(a.Token, b.Token))
	}
	done := func(r Record) int {
		if r.State == Done {
			return 1
		}
		return 0
	}
	return cmp.Or(a.Due.Compare(b.Due), done(a)-done(b), cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Token, b.Token))
}

// Metadata encodes the record.
func (r Record) Metadata() map[string]string {
	m := map[string]string{input.JobStateKey: string(r.State), "schedule": Text(r.Schedule), "error": errorText(r.Error)}
	for _, f := range r.times() {
		if !f.value.IsZero() {
			m[f.key] = f.value.UTC().Format(time.RFC3339Nano)
		}
	}
	for _, f := range r.counts() {
		if f.required || *f.value != 0 {
			m[f.key] = strconv.FormatInt(*f.value, 10)
		}
	}
	if r.Claim != "" {
		m["claim"] = r.Claim
	}
	if r.Skips != (Skips{}) {
		m["skips"] = r.Skips.encode()
	}
	if r.Rival != (Rival{}) {
		m["rival"] = r.Rival.encode()
	}
	if r.Doubled {
		m["doubled"] = "true"
	}
	if r.Limited && r.State == Started {
		m[input.JobLimitedKey] = "true"
	}
	r.History.addTo(m)
	return m
}

// Parse decodes the record in a lock. It ignores keys that it does not know.
func Parse(lock *client.LockInfo) (r Record, err error) {
	m := lock.Metadata
	r = Record{Grant: grantOf(lock), State: State(m[input.JobStateKey]), Schedule: m["schedule"], Error: m["error"], Claim: m["claim"], History: historyIn(m)}
	r.Skips, r.Rival, r.Doubled = decodeSkips(m["skips"]), decodeRival(m["rival"]), m["doubled"] == "true"
	r.Limited = m[input.JobLimitedKey] == "true"
	if r.State != Started && r.State != Failed && r.State != Done {
		return Record{}, badKey(lock, "state")
	}
	for _, f := range r.times() {
		if text := m[f.key]; f.required || text != "" {
			if *f.value, err = parseTime(text); err != nil {
				return Record{}, badKey(lock, f.key)
			}
		}
	}
	for _, f := range r.counts() {
		if text := m[f.key]; f.required || text != "" {
			if *f.value, err = strconv.ParseInt(text, 10, 64); err != nil || *f.value < 0 {
				return Record{}, badKey(lock, f.key)
			}
		}
	}
	return r, nil
}

// parseTime accepts only what JSON can show again. time.Parse also takes an offset of 24 hours.
func parseTime(text string) (time.Time, error) {
	t, err := time.Parse(time.RFC3339, text)
	if err == nil && !fitsJSON(t.UTC()) {
		err = strconv.ErrRange
	}
	return t.UTC(), err
}

func badKey(lock *client.LockInfo, key string) error {
	return fmt.Errorf("lock %q is not a job's record, because its %s is %q; release it by force", lock.LockID, key, lock.Metadata[key])
}

// field is one key of a record.
type field[T any] struct {
	key      string
	value    *T
	required bool
}

func (r *Record) times() []field[time.Time] {
	return []field[time.Time]{
		{"due", &r.Due, true}, {"retry_at", &r.RetryAt, false}, {"changed", &r.Changed, false}, {"next", &r.Next, false},
		{"owed", &r.Owed, false}, {"succeeded_at", &r.SucceededAt, false}, {"failed_at", &r.FailedAt, false}, {"gave_up", &r.GaveUp, false},
	}
}

func (r *Record) counts() []field[int64] {
	return []field[int64]{
		{"revision", &r.Revision, true}, {"failures", &r.Failures, true}, {"interruptions", &r.Interruptions, true},
		{"streak", &r.Streak, false}, {"took_ms", &r.TookMillis, false},
	}
}

// Text makes any text fit into a value of metadata.
func Text(s string) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
	return strings.ToValidUTF8(s[:min(len(s), input.MaxValue)], "")
}

// errorText is Text, but shows where it has cut.
func errorText(s string) string {
	const ellipsis = "…"
	if len(s) <= input.MaxValue {
		return Text(s)
	}
	text := Text(s)
	return strings.ToValidUTF8(text[:min(len(text), input.MaxValue-len(ellipsis))], "") + ellipsis
}
