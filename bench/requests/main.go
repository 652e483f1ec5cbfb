//go:build linux

// Command requests runs a request that stores a bill under each kind of lock that a team with PostgreSQL
// could choose: advisory locks, a table of leases, and raftlock. It starts a PostgreSQL of its own,
// and prints a table for each load. docs/reference/benchmarks.md describes the method.
//
//	go run ./requests -loads short,hot -ways advisory,single -rounds 5
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// plan is what a run measures.
type plan struct {
	loads    []load
	ways     []way
	rounds   int
	duration time.Duration // of each round
}

func main() {
	var p plan
	loadNames := flag.String("loads", names(loads), "the loads")
	wayNames := flag.String("ways", names(ways), "the ways to lock; ratios refer to the first")
	flag.IntVar(&p.rounds, "rounds", 5, "how often each way has its turn")
	flag.DurationVar(&p.duration, "duration", 3*time.Second, "of each turn")
	flag.Parse()
	var badLoad, badWay error
	p.loads, badLoad = choose(loads, *loadNames)
	p.ways, badWay = choose(ways, *wayNames)
	if err := errors.Join(badLoad, badWay); err != nil {
		log.Fatal(err)
	}
	if p.rounds < 1 || p.duration <= 0 {
		log.Fatal("-rounds and -duration must be positive")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := p.run(ctx, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func names[T fmt.Stringer](all []T) string {
	var list []string
	for _, item := range all {
		list = append(list, item.String())
	}
	return strings.Join(list, ",")
}

func choose[T fmt.Stringer](all []T, list string) (chosen []T, _ error) {
	for name := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(all, func(item T) bool { return item.String() == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown name %q: want one of %s", name, names(all))
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

func (p plan) run(ctx context.Context, out io.Writer) error {
	database, stop, err := startPostgres(ctx)
	if err != nil {
		return err
	}
	defer stop()
	for _, l := range p.loads {
		results, err := p.measure(ctx, database, l)
		if err != nil {
			return fmt.Errorf("load %s: %w", l, err)
		}
		p.print(out, l, results)
	}
	return nil
}

// measure lets the ways take turns. It returns the rounds of each.
func (p plan) measure(ctx context.Context, database string, l load) ([][]result, error) {
	s, err := startService(ctx, database, l.lag)
	if err != nil {
		return nil, err
	}
	defer s.close()
	results := make([][]result, len(p.ways))
	for range p.rounds {
		for i, w := range p.ways {
			r, err := l.measure(ctx, s, w, p.duration)
			if err != nil {
				return nil, fmt.Errorf("way %s: %w", w, err)
			}
			results[i] = append(results[i], r)
		}
	}
	return results, nil
}

// print shows the medians of the rounds. A ratio compares turns of the same round.
func (p plan) print(out io.Writer, l load, results [][]result) {
	fmt.Fprintf(out, "\n%s: %d callers, %d customers, %v of outside work, a lag of %v\n\n", l, l.callers, l.customers, l.outside, l.lag)
	fmt.Fprintln(out, "| way | requests/s | ratio | its range | p50, ms | p99, ms | round trips |\n|---|--:|--:|--:|--:|--:|--:|")
	for i, w := range p.ways {
		var rates, ratios, p50, p99, trips []float64
		for round, r := range results[i] {
			rates, ratios = append(rates, r.rate), append(ratios, r.rate/results[0][round].rate)
			p50, p99, trips = append(p50, r.p50), append(p99, r.p99), append(trips, r.trips)
		}
		fmt.Fprintf(out, "| %s | %.0f | %.2f | %.2f–%.2f | %.1f | %.1f | %.1f |\n",
			w.label, median(rates), median(ratios), slices.Min(ratios), slices.Max(ratios), median(p50), median(p99), median(trips))
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
