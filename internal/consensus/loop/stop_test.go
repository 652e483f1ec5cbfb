package loop

import (
	"encoding/json"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/bootclock"
	"github.com/raftlock/raftlock/internal/consensus/replica"
)

func TestStopOfVersion1(t *testing.T) {
	l := Loop{cfg: Config{BootClock: func() bootclock.Instant {
		return bootclock.Instant{Clock: "5e884898da28047151d0e56f8dc62927", Uptime: 70 * time.Second, Wall: 1_800_000_010_000_000}
	}}}
	data, err := os.ReadFile("testdata/stop-version1.json")
	if err = errors.Join(err, json.Unmarshal(data, &l.cfg.LastStop)); err != nil {
		t.Fatal(err)
	}
	if got, want := l.lastStop(), (replica.Stop{Index: 7, Stamp: 2e9, Since: 9990 * time.Millisecond}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
