package jobrecord

import (
	"maps"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/released"
)

func TestReleasedJobIsReadAndWrittenWhole(t *testing.T) {
	released.Each(t, "job.json", testReleasedJob)
}

func testReleasedJob(t *testing.T, file string) {
	var locks map[string]map[string]string
	released.RoundTrip(t, file, &locks)
	var job Job
	for name, metadata := range locks {
		if err := job.Add(&client.LockInfo{LockID: name, Metadata: metadata}); err != nil {
			t.Fatal(err)
		}
	}
	if r := job.Record(); !maps.Equal(r.Metadata(), locks[r.Lock]) {
		t.Errorf("the record is written as %v", r.Metadata())
	}
	for _, kind := range []Kind{Pause, Request, Manual} {
		c := job.Control(kind)
		if !maps.Equal(c.Metadata(), locks[c.Lock]) {
			t.Errorf("%s is written as %v", kind, c.Metadata())
		}
		const firstRelease = "*:job:????????????????:done"
		for _, lock := range []string{c.Lock, NewControlLock("report", kind)} {
			for _, pattern := range []string{Filter("report").LockIDPattern, ControlPattern("report"), firstRelease} {
				if found, _ := path.Match(pattern, lock); found == (pattern == firstRelease) {
					t.Errorf("%q finds %q: %t", pattern, lock, found)
				}
			}
		}
	}
	at := func(millis int64) time.Time { return time.UnixMilli(millis).UTC() }
	want := []Attempt{
		{Due: at(60_000), Started: at(61_500), Instance: "web, 1", Result: ResultRunning},
		{Due: at(10_000), Started: at(11_000), Instance: "web-3", Millis: 7, Result: ResultFailed, Error: "late", Request: "RRRRRRRRRR"},
		{Due: at(0), Started: at(1000), Instance: "web-2", Millis: 2500, Result: ResultGivenUp, Error: "no disk, again"},
	}
	s := job.status("report", "web, 1", at(80_000)).WithHistory()
	if !slices.Equal(s.History, want) || !s.Paused || !s.Requested || s.FailuresInARow != 5 || s.LastDuration != 1.5 || !s.GaveUp.Equal(at(0)) {
		t.Errorf("status %+v", s)
	}
	if got := want[1].encode(); got != job.Control(Manual).History[0] {
		t.Errorf("an attempt is written as %q", got)
	}
}

// The name of a key is its version, so these texts must never change.
func TestSkipsOfVersion1AreReadAndWrittenWhole(t *testing.T) {
	var locks map[string]map[string]string
	released.RoundTrip(t, "testdata/skips-version1.json", &locks)
	var job Job
	for name, metadata := range locks {
		if err := job.Add(&client.LockInfo{LockID: name, Metadata: metadata}); err != nil {
			t.Fatal(err)
		}
	}
	at := func(millis int64) time.Time { return time.UnixMilli(millis).UTC() }
	if r := job.Record(); !maps.Equal(r.Metadata(), locks[r.Lock]) || !r.Doubled || r.Skips != (Skips{45, at(60_000), at(119_000)}) ||
		r.Rival != (Rival{"0,30 * * * * (UTC)", at(120_000), 3600500 * time.Millisecond}) {
		t.Errorf("the record %+v is written as %v", r, r.Metadata())
	}
	if c := job.Control(Pause); !maps.Equal(c.Metadata(), locks[c.Lock]) || !c.Skipped.Equal(at(60_500)) {
		t.Errorf("the pause %+v is written as %v", c, c.Metadata())
	}
}

func TestLimitedStartOfVersion1IsReadAndWrittenWhole(t *testing.T) {
	var metadata map[string]string
	released.RoundTrip(t, "testdata/limited-version1.json", &metadata)
	if r, err := Parse(&client.LockInfo{Metadata: metadata}); err != nil || !r.Limited || !maps.Equal(r.Metadata(), metadata) {
		t.Errorf("the record %+v is written as %v: %v", r, r.Metadata(), err)
	}
}

func TestContentsOrderTheControls(t *testing.T) {
	running := History{}.Begin(Attempt{})
	ascending := []Control{
		{Serial: 1, ID: "Z", Grant: Grant{Token: 9}},
		{Serial: 2, ID: "A", Grant: Grant{Token: 8}},
		{Serial: 2, ID: "B", Grant: Grant{Token: 7}, History: running},
		{Serial: 2, ID: "B", Grant: Grant{Token: 5}}, // its end
		{Serial: 2, ID: "B", Grant: Grant{Token: 6}}, // a copy of that
	}
	for i, a := range ascending {
		for j, b := range ascending {
			if a.Supersedes(b) != (i > j) {
				t.Errorf("controls %d and %d are in the wrong order", i, j)
			}
		}
	}
}

func TestOddControlsAndAttempts(t *testing.T) {
	for _, c := range []struct {
		kind    Kind
		key     string
		refused bool
	}{{Pause, "version", true}, {Pause, "serial", true}, {Request, "time", true}, {Pause, "skipped", true}, {Manual, "h0", false}, {"later", "version", false}} {
		metadata := NewControl(c.kind, 0, time.Time{}).Metadata()
		metadata[c.key] = "1,2,3,99,failed,,short"
		var job Job
		err := job.Add(&client.LockInfo{LockID: NewControlLock("report", c.kind), Metadata: metadata})
		if (err != nil) != c.refused || len(job.Control(c.kind).History.Attempts()) > 0 {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
