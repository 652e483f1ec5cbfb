package jobrecord

import (
	"cmp"
	"maps"
	"path"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/testutil/released"
)

// Clusters store these keys, so later versions must read them.
var stored = map[string]string{
	"state": "failed", "schedule": "@daily (UTC)", "error": "no disk", "revision": "7", "failures": "2", "interruptions": "1",
	"due": "2026-01-05T00:00:00Z", "retry_at": "2026-01-05T00:00:09.5Z", "next": "2026-01-05T00:00:09.5Z", "owed": "2026-01-04T00:00:00Z",
	"changed": "2026-01-01T12:00:00Z", "succeeded_at": "2026-01-03T00:00:01Z", "failed_at": "2026-01-05T00:00:07.5Z",
}

func TestStoredRecordIsReadWhole(t *testing.T) {
	if r, err := Parse(&client.LockInfo{Metadata: stored}); err != nil || !maps.Equal(r.Metadata(), stored) {
		t.Errorf("record %+v, error %v", r, err)
	}
}

func TestReleasedRecordIsFoundReadAndWritten(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 5e8).UTC() }
	for name, state := range map[string]State{"started.json": Started, "failed.json": Failed, "done.json": Done} {
		released.Each(t, name, func(t *testing.T, file string) {
			var sample struct {
				Lock     string            `json:"lock"`
				Pattern  string            `json:"pattern"`
				Metadata map[string]string `json:"metadata"`
			}
			released.RoundTrip(t, file, &sample)
			for lock, pattern := range map[string]string{sample.Lock: Filter("report").LockIDPattern, NewLock("report"): sample.Pattern} {
				if found, _ := path.Match(pattern, lock); !found {
					t.Errorf("%q does not find %q", pattern, lock)
				}
			}
			want := Record{
				State: state, Revision: 7, Failures: 2, Interruptions: 1, Schedule: "@daily (UTC)", Error: "no disk",
				Due: at(1), RetryAt: at(2), Changed: at(3), Next: at(4), Owed: at(5), SucceededAt: at(6), FailedAt: at(7),
			}
			for key, value := range sample.Metadata {
				if got := want.Metadata()[key]; got != value {
					t.Errorf("%s is written as %q, want %q", key, got, value)
				}
			}
			sample.Metadata["of_a_later_release"] = "ignored"
			if got, err := Parse(&client.LockInfo{Metadata: sample.Metadata}); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("read as %+v, error %v", got, err)
			}
		})
	}
}

func TestBadRecordNamesItsKey(t *testing.T) {
	for key, value := range map[string]string{"state": "odd", "due": "", "next": "soon", "failures": "-1"} {
		bad := maps.Clone(stored)
		bad[key] = value
		if _, err := Parse(&client.LockInfo{Metadata: bad}); err == nil || !strings.Contains(err.Error(), "its "+key) {
			t.Errorf("%s=%q: %v", key, value, err)
		}
	}
}

func TestOrderOfRecords(t *testing.T) {
	ascending := []Record{
		{Due: time.Unix(9, 0), State: Done, Grant: Grant{Token: 9}}, // a second first record
		{Due: time.Unix(1, 0), State: Done, Grant: Grant{Token: 8}},
		{Due: time.Unix(2, 0), State: Started, Revision: 1, Grant: Grant{Token: 7}},
		{Due: time.Unix(2, 0), State: Failed, Revision: 3, Grant: Grant{Token: 6}},
		{Due: time.Unix(2, 0), State: Done, Revision: 2, Grant: Grant{Token: 4}}, // a late success
		{Due: time.Unix(2, 0), State: Done, Revision: 2, Grant: Grant{Token: 5}}, // its copy
		{Due: time.Unix(3, 0), State: Started, Revision: 1, Grant: Grant{Token: 1}},
	}
	for i, a := range ascending {
		for j, b := range ascending {
			if got := Compare(a, b); got != cmp.Compare(i, j) {
				t.Errorf("records %d and %d compare as %d", i, j, got)
			}
		}
	}
}

func TestBadSkipsAndRivalStopNoJob(t *testing.T) {
	m := maps.Clone(stored)
	for _, bad := range []string{"x,y", "1", "-1 0 0", "1 999999999999999 0"} {
		m["skips"], m["rival"] = bad, bad
		if r, err := Parse(&client.LockInfo{Metadata: m}); err != nil || r.Skips != (Skips{}) || r.Rival != (Rival{}) {
			t.Errorf("%q is read as %+v, error %v", bad, r, err)
		}
	}
}

func TestFullRecordFitsIntoMetadata(t *testing.T) {
	r := Record{State: Started, Limited: true, Claim: "c", Doubled: true, Skips: Skips{Count: 1}, Rival: Rival{Schedule: strings.Repeat("1,", 128)}}
	for _, f := range r.times() {
		*f.value = time.Unix(1, 0)
	}
	for _, f := range r.counts() {
		*f.value = 1
	}
	for range historyLength {
		r.History = r.History.Begin(Attempt{})
	}
	if m := r.Metadata(); len(m) > input.MaxEntries || len(m["rival"]) > input.MaxValue {
		t.Errorf("%d keys: %v", len(m), m)
	}
}
