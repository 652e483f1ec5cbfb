package e2e

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

var (
	soakFlag = flag.Duration("e2e.soak", briefSoak, "how long TestSoak goes on; from 3m on it judges the curves")
	soakOut  = flag.String("e2e.soak.out", "", "directory for soak.csv of TestSoak; empty: nowhere that lasts")
)

const (
	// briefSoak only shows that the soak still works.
	briefSoak = 2 * time.Second

	soakCallers  = 32 // at the leader, and as many over the network
	soakPrograms = 4  // that these are in
	// fullSoak is a run whose members keep soakLog of their logs, as much in
	// memory: a quarter of the default, which a slow machine has full before the
	// warm-up is over, and behind which a small leak does not hide.
	fullSoak = 20 * time.Minute
	soakLog  = 16 << 20
)

// Members work at full rate, and after a while have no more of anything than
// before.
func TestSoak(t *testing.T) {
	if *soakFlag == briefSoak {
		testsize.LongOnly(t)
	}
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	s := newSoak(t, *soakFlag)
	defer s.write() // also when the run ends early
	s.run()
	if *soakFlag >= shortestJudged {
		for _, fault := range growth(s.samples, *soakFlag) {
			t.Error(fault)
		}
	}
	s.check()
	s.f.sameTables()
}

// soak is a run of it.
type soak struct {
	t       *testing.T
	f       *fleet
	length  time.Duration
	leader  string // at the begin
	remote  []*crew
	begun   time.Time
	samples []sample
	// snapshots are how many each member was seen to take, and newest its last.
	snapshots map[string]int
	newest    map[string]uint64
}

// newSoak starts members that keep the less of their logs the shorter it is, and
// callers in the leader's process and in this one.
func newSoak(t *testing.T, length time.Duration) *soak {
	f := newFleet(t, "n1", "n2", "n3")
	clusterSecret := ""
	if *fixedFlag {
		f.ports = map[string]string{}
		f.choose(f.names(), f.ports)
	} else {
		f.ports, clusterSecret = f.addrs, secret.New()
	}
	log := int(soakLog * min(1, length.Seconds()/fullSoak.Seconds()))
	f.snapshots = raftlock.Snapshots{MinLogBytes: log, KeepLogBytes: log}
	for _, name := range f.names() {
		cfg := f.config(name)
		cfg.Tick = 0 // the default: so much load is no time for quick elections
		cfg.Secret = clusterSecret
		f.run(cfg)
	}
	for _, name := range f.names() {
		f.at(name).await(eventReady)
	}
	s := &soak{t: t, f: f, length: length, leader: f.leader(), snapshots: map[string]int{}, newest: map[string]uint64{}}
	f.at(s.leader).must(request{Op: "work", Client: "local", Callers: soakCallers})
	connect := func() (client.Client, error) {
		return dialWithSecret(clusterSecret, client.Config{Endpoints: f.endpoints()})
	}
	for i := range soakPrograms {
		locks, err := connect()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = locks.Close() })
		w := newCrew(locks, fmt.Sprint("remote-", i), soakCallers/soakPrograms)
		w.callers.Go(func() { w.visitors(connect, 10*time.Millisecond) })
		s.remote = append(s.remote, w)
		t.Cleanup(w.end) // once more, if the test ends early
	}
	s.begun = time.Now()
	return s
}

// run measures until the time is over, and ends the callers.
func (s *soak) run() {
	ticker := time.NewTicker(min(s.length/10, 5*time.Second))
	defer ticker.Stop()
	const fewestSamples = 5 // on a busy machine, one can take as long as a brief run
	for n := 0; (time.Since(s.begun) < s.length || n < fewestSamples) && !s.t.Failed(); n++ {
		<-ticker.C
		s.measure()
		s.f.log.forget("") // of so much, nobody reads the rest
	}
	for _, w := range s.remote {
		w.end()
		if err := w.failure(); err != nil {
			s.t.Error(err)
		}
	}
	s.f.at(s.leader).must(request{Op: "rest"})
}

func (s *soak) measure() {
	at := time.Since(s.begun)
	for _, name := range s.f.names() {
		s.samples = append(s.samples, sample{at, name, *s.f.at(name).must(request{Op: "gauge"}).Gauge})
		index := s.f.at(name).must(request{Op: "status"}).Index
		if index > s.newest[name] {
			s.newest[name] = index
			s.snapshots[name]++
		}
	}
	g, err := readGauge("")
	if err != nil {
		s.t.Fatal(err)
	}
	for _, w := range s.remote {
		if err := w.failure(); err != nil {
			s.t.Error(err)
		}
		g.Acks += w.acks.Load()
		g.Outages += w.outages.Load()
	}
	s.samples = append(s.samples, sample{at, "programs", g})
}

// write writes the table.
func (s *soak) write() {
	dir := *soakOut
	if dir == "" {
		dir = s.t.TempDir()
	}
	err := writeFile(filepath.Join(dir, "soak.csv"), func(to io.Writer) error { return writeTable(to, s.samples) })
	if err != nil {
		s.t.Error(err)
	}
	table, err := os.ReadFile(filepath.Join(dir, "soak.csv"))
	if lines := strings.Count(string(table), "\n"); err != nil || lines != len(s.samples)+1 {
		s.t.Errorf("soak.csv has %d lines for %d samples: %v", lines, len(s.samples), err)
	}
}

func writeFile(name string, write func(io.Writer) error) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(write(file), file.Close())
}

// check holds that the run was one: callers worked everywhere, members took
// snapshots, and all was measured.
func (s *soak) check() {
	for _, column := range []string{"heap_bytes", "resident_bytes", "goroutines", "descriptors", "disk_bytes", "processor_ms", "answered", "unanswered"} {
		processes, points := series(s.samples, quantityOf(column))
		for _, process := range processes {
			list := points[process]
			begin, end := list[0].value, list[len(list)-1].value
			switch {
			case column == "unanswered":
				s.t.Logf("%s: %.0f calls were not answered", process, end)
			case column == "answered":
				if worked := process == s.leader || process == "programs"; worked {
					s.t.Logf("%s: %.0f calls answered, %.0f a second", process, end, end/s.length.Seconds())
					if end <= begin {
						s.t.Errorf("the callers in %s do nothing: %v", process, list)
					}
				}
			case end == 0 && (column != "disk_bytes" || process != "programs"):
				s.t.Errorf("%s of %s is 0", column, process)
			}
		}
	}
	s.tellCost()
	for _, name := range s.f.names() {
		s.t.Logf("%s took snapshots %d times", name, s.snapshots[name])
		if few := s.snapshots[name]; few == 0 || few < 3 && s.length >= shortestJudged {
			s.t.Errorf("%s took %d snapshots", name, few)
		}
	}
}

// tellCost says what a call cost over the run: a machine that others use too makes
// calls slower, what grows inside makes them dearer.
func (s *soak) tellCost() {
	const parts = 6
	_, spent := series(s.samples, quantityOf("processor_ms"))
	_, calls := series(s.samples, quantityOf("answered"))
	var cost strings.Builder
	for i := range parts {
		var ms, answered float64
		for process := range spent {
			last := len(spent[process]) - 1
			from, to := last*i/parts, last*(i+1)/parts
			ms += spent[process][to].value - spent[process][from].value
			answered += calls[process][to].value - calls[process][from].value
		}
		fmt.Fprintf(&cost, " %.0f", 1000*ms/answered)
	}
	s.t.Logf("microseconds of processor time for a call, all processes together, in each sixth of the run:%s", &cost)
}

// fillsUp is how long what is bounded by design may still grow: names and request
// ids are remembered for a minute, and the log may be as long as the snapshots that
// come after it allow.
const fillsUp = 90 * time.Second

// shortestJudged is the shortest run that says anything.
const shortestJudged = 2 * fillsUp

// bound is how much more of a quantity a process may have at the end.
type bound struct {
	column string
	factor float64
	more   float64
}

// The log on disk comes in files of 16 MiB, made one ahead. What the runtime gets
// from the system follows the peaks of the heap, and goes back slowly.
var bounds = []bound{
	{"heap_bytes", 1.1, 6 << 20},
	{"resident_bytes", 1.15, 32 << 20},
	{"goroutines", 1, 40}, // about as many as there are callers
	{"descriptors", 1, 8},
	{"disk_bytes", 1.15, 17 << 20},
}

// growth says what has grown between the first and the last third of the time
// after the warm-up, which is a quarter of the run. It compares the peaks, and
// the means: what lies on the floor of a saw-tooth shows in those.
func growth(samples []sample, run time.Duration) (faults []string) {
	warm := max(run/4, fillsUp)
	third := (run - warm) / 3
	for _, b := range bounds {
		processes, points := series(samples, quantityOf(b.column))
		for _, process := range processes {
			early := between(points[process], warm, warm+third)
			late := between(points[process], run-third, run+time.Hour) // the last may come late
			if len(early) < 3 || len(late) < 3 {
				faults = append(faults, fmt.Sprintf("%s: %s was measured %d and %d times, too seldom to compare", process, b.column, len(early), len(late)))
				continue
			}
			for _, f := range []struct {
				name string
				of   func([]float64) float64
			}{{"peak", slices.Max[[]float64]}, {"mean", mean}} {
				if was, is := f.of(early), f.of(late); is > was*b.factor+b.more {
					faults = append(faults, fmt.Sprintf("%s: the %s of %s was %.0f and is %.0f", process, f.name, b.column, was, is))
				}
			}
		}
	}
	return faults
}

func between(points []point, from, to time.Duration) (values []float64) {
	for _, p := range points {
		if p.at >= from && p.at <= to {
			values = append(values, p.value)
		}
	}
	return values
}

func mean(values []float64) (sum float64) {
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}

// TestGrowthIsSeen holds that the judge of a soak can say no.
func TestGrowthIsSeen(t *testing.T) {
	t.Parallel()
	const run = 20 * time.Minute
	// flat is a saw-tooth that fills up first.
	flat := func(at time.Duration) gauge {
		saw := int64(at/time.Second) % 37
		full := min(int64(at/time.Second), 65)
		return gauge{
			Resident: 300<<20 + full<<20, Heap: full<<20 + saw<<20, Goroutines: 200 + saw, Descriptors: 40 + saw%3,
			Disk: 128<<20 + (saw/19)<<24, Acks: 20_000 * int64(at/time.Second),
		}
	}
	record := func(change func(g *gauge, at time.Duration)) (samples []sample) {
		for at := time.Duration(0); at <= run; at += 5 * time.Second {
			for _, process := range []string{"n1", "n2"} {
				g := flat(at)
				if process == "n2" {
					change(&g, at)
				}
				samples = append(samples, sample{at, process, g})
			}
		}
		return samples
	}
	for name, test := range map[string]struct {
		change func(g *gauge, at time.Duration)
		grows  bool
	}{
		"flat":                       {func(*gauge, time.Duration) {}, false},
		"faster":                     {func(g *gauge, at time.Duration) { g.Acks *= 2 }, false},
		"a leak before the warm-up":  {func(g *gauge, at time.Duration) { g.Heap += int64(min(at, 5*time.Minute)) / 1000 }, false},
		"50 KiB of heap a second":    {func(g *gauge, at time.Duration) { g.Heap += int64(at/time.Second) * 50 << 10 }, true},
		"a higher floor of the heap": {func(g *gauge, at time.Duration) { g.Heap = max(g.Heap, int64(at/time.Second)*130<<10) }, true},
		"200 KiB resident a second":  {func(g *gauge, at time.Duration) { g.Resident += int64(at/time.Second) * 200 << 10 }, true},
		"a goroutine in ten seconds": {func(g *gauge, at time.Duration) { g.Goroutines += int64(at / (10 * time.Second)) }, true},
		"a descriptor in a minute":   {func(g *gauge, at time.Duration) { g.Descriptors += int64(at / time.Minute) }, true},
		"a file in three minutes":    {func(g *gauge, at time.Duration) { g.Disk += int64(at/(3*time.Minute)) << 24 }, true},
	} {
		faults := growth(record(test.change), run)
		if test.grows != (len(faults) > 0) {
			t.Errorf("%s: judged as %q", name, faults)
		}
	}
	if faults := growth(record(func(*gauge, time.Duration) {})[:20], run); len(faults) == 0 {
		t.Error("hardly any samples, and nothing is wrong with them")
	}
}
