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
	Started State = "started"
	Failed  State = "failed"
	Done    State = "done"
)

// Record is the state of a job at one moment.
type Record struct {
	// Lock and Token name the grant that stores the record. Expires is its end.
	Lock    string
	Token   int64
	Expires time.Time

	// Due is the newest due time that was started. A new job is Done at its first deployment.
	Due   time.Time
	State State
	// Revision grows with each start and end of a run.
	Revision int64
	// Failures and Interruptions count the runs of Due that have failed, or have had no result.
	Failures, Interruptions int64
	// RetryAt is when a Failed run is repeated.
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
	m := map[string]string{"state": string(r.State), "schedule": Text(r.Schedule), "error": Text(r.Error)}
	for key, t := range r.times() {
		if !t.IsZero() {
			m[key] = t.UTC().Format(time.RFC3339Nano)
		}
	}
	for key, n := range r.counts() {
		m[key] = strconv.FormatInt(*n, 10)
	}
	return m
}

// Parse decodes the record in a lock. It ignores keys that it does not know.
func Parse(lock *client.LockInfo) (r Record, err error) {
	m := lock.Metadata
	r = Record{Lock: lock.LockID, Token: lock.Version, Expires: lock.ExpiresAt, State: State(m["state"]), Schedule: m["schedule"], Error: m["error"]}
	bad := func(key string) (Record, error) {
		return Record{}, fmt.Errorf("lock %q is not a job's record, because its %s is %q; release it by force", lock.LockID, key, m[key])
	}
	if r.State != Started && r.State != Failed && r.State != Done {
		return bad("state")
	}
	for key, t := range r.times() {
		if *t, err = time.Parse(time.RFC3339, m[key]); err != nil && (m[key] != "" || t == &r.Due) {
			return bad(key)
		}
	}
	for key, n := range r.counts() {
		if *n, err = strconv.ParseInt(m[key], 10, 64); err != nil || *n < 0 {
			return bad(key)
		}
	}
	return r, nil
}

func (r *Record) times() map[string]*time.Time {
	return map[string]*time.Time{
		"due": &r.Due, "retry_at": &r.RetryAt, "changed": &r.Changed, "next": &r.Next, "owed": &r.Owed,
		"succeeded_at": &r.SucceededAt, "failed_at": &r.FailedAt,
	}
}

func (r *Record) counts() map[string]*int64 {
	return map[string]*int64{"revision": &r.Revision, "failures": &r.Failures, "interruptions": &r.Interruptions}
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
