package e2e

import (
	"bufio"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

var instanceKills = flag.Int("instance-kills", 0, "kill so many instances, and require a new leader within the TTL and 2 s")

// Three processes, each with a member, lead and run scheduled jobs while they are killed at
// random. The full length, on a machine that is not busy:
//
//	RAFTLOCK_LONG=1 go test ./tests/e2e -run TestLongInstancesAreKilled -v -args -instance-kills 200
func TestLongInstancesAreKilled(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	f, d := three(t), dice(t)
	touched, err := os.OpenFile(instanceLog(f.dir), os.O_CREATE|os.O_RDONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer touched.Close()
	log := &deeds{t: t, from: bufio.NewReader(touched)}
	for _, name := range f.names() {
		f.at(name).must(request{Op: "instance"})
	}
	log.awaitWork(f, 0)
	var longest time.Duration
	for range cmp.Or(*instanceKills, 4) {
		<-time.After(time.Duration(d.Int64N(int64(300 * time.Millisecond))))
		victim := f.names()[d.IntN(3)]
		before := bootNow()
		f.at(victim).kill()
		longest = max(longest, log.awaitWork(f, bootNow()).Sub(before))
		f.start(victim).await(eventReady)
		f.at(victim).must(request{Op: "instance", Version: log.done})
	}
	for _, name := range f.names() {
		f.at(name).kill()
	}
	log.read()
	slices.SortStableFunc(log.all, func(a, b deed) int { return cmp.Compare(a.at, b.at) })
	terms, gap := log.checkLeaders()
	repeats := log.checkJobs()
	t.Logf("%d terms, at most %v without a leader, %v from a kill; %d jobs, %d ran again after a success that was not recorded",
		terms, gap, longest, log.done, repeats)
	if *instanceKills > 0 && gap > instanceTTL+2*time.Second {
		t.Errorf("nobody led for %v", gap)
	}
}

// deed is a line that an instance has written.
type deed struct {
	at      bootTime
	process int
	what    string
	n       int64
}

// deeds are the lines of all instances.
type deeds struct {
	t    *testing.T
	from *bufio.Reader
	part string // of a line that is not complete yet
	all  []deed
	done int64 // the last job that is done
}

// read takes in the new lines and returns them.
func (l *deeds) read() []deed {
	known := len(l.all)
	for {
		line, err := l.from.ReadString('\n')
		if l.part += line; errors.Is(err, io.EOF) {
			return l.all[known:]
		}
		var d deed
		if _, scanErr := fmt.Sscan(l.part, &d.at, &d.process, &d.what, &d.n); err != nil || scanErr != nil {
			l.t.Fatalf("read %q: %v", l.part, errors.Join(err, scanErr))
		}
		if l.part, l.all = "", append(l.all, d); d.what == "records" {
			l.done = max(l.done, d.n)
		}
	}
}

// awaitWork waits until somebody has led after an instant, and a job has been done. It
// returns when the first was.
func (l *deeds) awaitWork(f *fleet, after bootTime) (led bootTime) {
	l.t.Helper()
	recorded := false
	f.eventually("an instance leads, and a job is done", func() bool {
		for _, d := range l.read() {
			if d.at > after && d.what == "leads" && led == 0 {
				led = d.at
			}
			recorded = recorded || d.at > after && d.what == "records"
		}
		return led != 0 && recorded
	})
	return led
}

// checkLeaders checks that no leader's context was alive after a later leader had begun.
func (l *deeds) checkLeaders() (terms int, longestGap time.Duration) {
	var last deed
	for _, d := range l.all {
		switch {
		case d.what != "leads":
			continue
		case d.n < last.n:
			l.t.Fatalf("two leaders: %+v after %+v", d, last)
		case d.n > last.n:
			terms++
		}
		if last.n != 0 {
			longestGap = max(longestGap, d.at.Sub(last.at))
		}
		last = d
	}
	return terms, longestGap
}

// checkJobs checks that a job that is called done has succeeded. It may begin again after a
// success only if that process was killed, or lost its lock, before it had recorded the
// success. It returns how many jobs succeeded more than once.
func (l *deeds) checkJobs() (repeats int) {
	runner := map[int64]int{} // by job: the process that began it last
	successes, recorded := map[int64]int{}, map[int64]bool{}
	for _, d := range l.all {
		switch d.what {
		case "begins":
			if runner[d.n] = d.process; recorded[d.n] {
				l.t.Errorf("a job begins after its success was recorded: %+v", d)
			}
		case "succeeds":
			if successes[d.n]++; successes[d.n] == 2 {
				repeats++
			}
		case "records":
			if recorded[d.n] = true; runner[d.n] != d.process {
				l.t.Errorf("process %d began a job after the success that is recorded here: %+v", runner[d.n], d)
			}
		case "skips":
			if successes[d.n] == 0 {
				l.t.Errorf("a job is called done, and has never succeeded: %+v", d)
			}
		}
	}
	return repeats
}
