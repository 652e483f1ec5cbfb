//go:build linux

// Command ordinary measures what a lock costs at the rates of an ordinary service, where no batch
// hides the cost of a call. Three processes run embed.Run with SQLite and no other setting. They take
// turns with the floor, which sends only a lock's messages, and with Redis.
// docs/reference/benchmarks.md describes the method.
//
//	go run ./ordinary -against 25a96b0a -loads idle,300 -rounds 5
//	go run ./ordinary -systems raftlock -loads idle,300+read,300+done,300+http,300+bare,idle+jobs
//
// Each instance of raftlock also has an idle job and takes part in an election, and one has its status page
// open. A load that ends with +bare runs without those.
//
// A load can name a feature of raftlock. With +read, +done and +http, each call is GetLockInfo, Once for
// work that is done, or a pair over HTTPS. With +leaders 1 000 leaders
// are idle, with +jobs 5 000 jobs, and with +records the table has 100 000 records of Once. Put the last two
// at the end, because their records stay.
//
// It counts all packets on loopback, so make ordinary gives it a network namespace.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/bench/internal/twin"
)

// plan is what a run measures.
type plan struct {
	systems  []system
	loads    []load
	rounds   int
	duration time.Duration // of each load in a round
	dir      string        // on the disk that is measured
}

// system is a way to lock, and the build that has it.
type system struct{ label, kind, program string }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "ordinary:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	if encoded := os.Getenv(roleVariable); encoded != "" {
		return runInstance(ctx, encoded)
	}
	var p plan
	cache, _ := os.UserCacheDir() // without one, the directory for temporary files is used
	kinds := flag.String("systems", "floor,raftlock,redis", "the systems; ratios refer to the first")
	loads := flag.String("loads", "idle+bare,idle,30,300,300+disk", "calls a second; +read, +done, +http, +leaders, +jobs or +records chooses a feature; +bare leaves out the job, the leader and the open page; +disk adds a writer to the same disk")
	against := flag.String("against", "", "also measure raftlock as of this `commit`, or a build of this program at this absolute path")
	flag.IntVar(&p.rounds, "rounds", 3, "how often each system has its turn")
	flag.DurationVar(&p.duration, "duration", 5*time.Second, "of each load in a turn")
	flag.StringVar(&p.dir, "dir", cache, "a `directory` on the disk to measure")
	flag.Parse()
	if p.rounds < 1 || p.duration <= 0 || flag.NArg() > 0 {
		return errors.New("-rounds and -duration must be positive, and all arguments flags")
	}
	if p.loads, err = parseLoads(*loads); err != nil {
		return err
	}
	for kind := range strings.SplitSeq(*kinds, ",") {
		if instanceKinds[kind] == nil {
			return fmt.Errorf("unknown system %q: want floor, raftlock or redis", kind)
		}
		p.systems = append(p.systems, system{kind, kind, os.Args[0]})
	}
	if p.dir, err = os.MkdirTemp(p.dir, "ordinary"); err != nil {
		return err
	}
	defer os.RemoveAll(p.dir)
	if err := p.addTwin(ctx, *against); err != nil {
		return err
	}
	return p.run(ctx, os.Stdout)
}

func (p *plan) addTwin(ctx context.Context, against string) error {
	if against == "" {
		return nil
	}
	s := system{"raftlock @" + filepath.Base(against), "raftlock", against}
	if !filepath.IsAbs(against) {
		s.program = filepath.Join(p.dir, "twin")
		if err := twin.Build(ctx, against, "./ordinary", "", s.program); err != nil {
			return err
		}
	}
	p.systems = append(p.systems, s)
	return nil
}

// run lets the systems take turns, and prints a table for each load.
func (p *plan) run(ctx context.Context, out io.Writer) error {
	turns := make([][][]result, len(p.systems)) // by system, round and load
	for range p.rounds {
		for i, s := range p.systems {
			results, err := p.takeTurn(ctx, s)
			if err != nil {
				return fmt.Errorf("%s: %w", s.label, err)
			}
			turns[i] = append(turns[i], results)
		}
	}
	for l := range p.loads {
		p.print(out, l, turns)
	}
	return nil
}

// takeTurn starts new processes, and gives them each load.
func (p *plan) takeTurn(ctx context.Context, s system) (results []result, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+time.Duration(1+len(p.loads))*(p.duration+callLimit))
	defer cancel()
	processes, err := startService(ctx, s, p.dir)
	if err != nil {
		return nil, err
	}
	defer processes.stop()
	if _, err := processes.measure(load{rate: 2 * instances}, p.duration); err != nil { // it opens the connections, and lets the start fade away
		return nil, err
	}
	for _, l := range p.loads {
		r, err := processes.measure(l, p.duration)
		if err != nil {
			return nil, fmt.Errorf("load %s: %w", l.name, err)
		}
		results = append(results, r)
	}
	return results, nil
}

// print shows the medians of the rounds. A ratio compares turns of the same round.
func (p *plan) print(out io.Writer, l int, turns [][][]result) {
	unit := "a call"
	if p.loads[l].rate == 0 {
		unit = "a second"
	}
	fmt.Fprintf(out, "\n%s; CPU and the counts up to the entries are for %s\n\n", p.loads[l].name, unit)
	fmt.Fprintln(out, "| system | CPU, µs | ratio | p50, ms | ratio | p99, ms | context switches | packets | allocations | entries | failed | MiB | goroutines |\n|---|"+strings.Repeat("--:|", 12))
	for i, s := range p.systems {
		median := func(figure func(r, first result) float64) float64 {
			var values []float64
			for round, results := range turns[i] {
				values = append(values, figure(results[l], turns[0][round][l]))
			}
			return slices.Sorted(slices.Values(values))[len(values)/2]
		}
		fmt.Fprintf(out, "| %s | %.0f | %.2f | %.2f | %.2f | %.1f | %.0f | %.1f | %.0f | %.2f | %.0f | %.0f | %.0f |\n", s.label,
			median(func(r, _ result) float64 { return r.cpu }),
			median(func(r, first result) float64 { return ratio(r.cpu, first.cpu) }),
			median(func(r, _ result) float64 { return r.p50 }),
			median(func(r, first result) float64 { return ratio(r.p50, first.p50) }),
			median(func(r, _ result) float64 { return r.p99 }),
			median(func(r, _ result) float64 { return r.switches }),
			median(func(r, _ result) float64 { return r.packets }),
			median(func(r, _ result) float64 { return r.allocations }),
			median(func(r, _ result) float64 { return r.entries }),
			median(func(r, _ result) float64 { return r.failed }),
			median(func(r, _ result) float64 { return r.memory }),
			median(func(r, _ result) float64 { return r.goroutines }))
	}
}

func ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}
