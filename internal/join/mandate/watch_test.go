package mandate

import (
	"testing"
	"time"
)

func TestWatchBeginsAgainAfterAnInterruption(t *testing.T) {
	var w Watch
	see := func(sequence uint64, primary string, second int64, want time.Duration, sawWrite bool) {
		t.Helper()
		if w.Saw(recordOf(200, sequence), Reading{Primary: primary}, time.Unix(second, 0), time.Minute); w.Unchanged != want || w.SawWrite != sawWrite {
			t.Errorf("at %d s: %+v", second, w)
		}
	}
	see(1, "a", 1, 0, false)
	see(1, "a", 4, 3*time.Second, false)
	see(1, "a", 14, 9*time.Second, false)
	see(2, "a", 15, 0, true)
	see(2, "a", 18, 3*time.Second, true)
	w.Failed()
	see(3, "a", 20, 0, false)
	see(4, "a", 21, 0, true)
	see(4, "a", 24, 3*time.Second, true)
	see(4, "a", 55, 0, false) // it was frozen
	see(4, "a", 58, 3*time.Second, false)
	see(4, "b", 59, 0, false) // no request has failed
}

func TestWatchKnowsWhetherThePrimaryHasChanged(t *testing.T) {
	writtenOn := func(primary string, sequence uint64) *Record {
		return recordOf(200, sequence, func(r *Record) { r.Written = Reading{Primary: primary}.Stamp("") })
	}
	type answer struct {
		record  *Record // nil is a failed request
		primary string
	}
	old, next := recordOf(200, 1), recordOf(200, 2)
	noticed := recordOf(200, 1, func(r *Record) { r.Noticed = Reading{Primary: "b"}.Stamp("") })
	for name, c := range map[string]struct {
		answers []answer
		want    Origin
	}{
		"a restart":                               {[]answer{{writtenOn("a", 1), "a"}, {}, {writtenOn("a", 1), "a"}}, ThisPrimary},
		"a failover before this process":          {[]answer{{writtenOn("a", 1), "b"}}, OtherPrimary},
		"a write that has landed on a successor":  {[]answer{{writtenOn("a", 1), "b"}, {writtenOn("a", 2), "b"}}, OtherPrimary},
		"a renewal after a failover":              {[]answer{{writtenOn("a", 1), "b"}, {writtenOn("b", 2), "b"}}, ThisPrimary},
		"an older writer, and a restart":          {[]answer{{old, "a"}, {}, {old, "a"}}, Unknown},
		"an older writer, and a failover":         {[]answer{{old, "a"}, {next, "b"}}, OtherPrimary},
		"an older writer, a failover and a note":  {[]answer{{old, "a"}, {old, "b"}, {noticed, "b"}}, OtherPrimary},
		"no primary, and a wait at the start":     {[]answer{{}, {old, ""}}, Unknown},
		"no primary, and a failed request":        {[]answer{{old, ""}, {}, {old, ""}, {old, ""}}, OtherPrimary},
		"no primary, and a write after a failure": {[]answer{{old, ""}, {}, {old, ""}, {next, ""}}, ThisPrimary},
	} {
		var w Watch
		for second, a := range c.answers {
			if a.record == nil {
				w.Failed()
			} else {
				w.Saw(a.record, Reading{Primary: a.primary}, time.Unix(int64(second), 0), time.Minute)
			}
		}
		if w.OriginOf(c.answers[len(c.answers)-1].record) != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}
