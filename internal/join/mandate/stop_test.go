package mandate

import (
	"os"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/bootclock"
)

func TestStopOfVersion1(t *testing.T) {
	data, err := os.ReadFile("testdata/stop-version1.json")
	if err != nil {
		t.Fatal(err)
	}
	r, err := OpenRecord(data, nil)
	if err != nil {
		t.Fatal(err)
	}
	sameBoot := Contender{BootClock: bootclock.Instant{Clock: "5e884898da28047151d0e56f8dc62927", Uptime: 70 * time.Second, Wall: 1_800_000_010_000_000}}
	var elsewhere Contender
	if elapsed, watch := sameBoot.Elapsed(r, WasClosed), elsewhere.leaseWatch(&r.Closed); elapsed != 9990*time.Millisecond || watch != 12*time.Second {
		t.Errorf("the same boot counts %v, and another watches for %v", elapsed, watch)
	}
	r.Closed.Stop.Version++
	if elapsed, watch := sameBoot.Elapsed(r, WasClosed), elsewhere.leaseWatch(&r.Closed); elapsed != 0 || watch != 0 {
		t.Errorf("with another version, the same boot counts %v, and another watches for %v", elapsed, watch)
	}
}

func TestWatchAfterARun(t *testing.T) {
	for name, c := range map[string]struct {
		run       Run
		inherited bool
		want      Stop
	}{
		"brief":                       {Run{Length: time.Second}, false, Stop{Watch: 6 * time.Second}},
		"brief, after a quick start":  {Run{time.Second, 6 * time.Second}, true, Stop{Watch: 12 * time.Second, IsRepeated: true}},
		"short, with its own locks":   {Run{Length: 10 * time.Second}, false, Stop{}},
		"short, with inherited locks": {Run{10 * time.Second, 6 * time.Second}, true, Stop{Watch: 6 * time.Second}},
		"long, with inherited locks":  {Run{time.Minute, 6 * time.Second}, true, Stop{}},
	} {
		r := recordOf(200, 9, func(r *Record) { r.Began.HasGrants = c.inherited })
		if c.want.Version = stopVersion; NewStop(bootclock.Instant{}, r, c.run) != c.want {
			t.Errorf("%s: got %+v", name, NewStop(bootclock.Instant{}, r, c.run))
		}
	}
}
