// Command bench runs the same work against raftlock, etcd, hashicorp/raft and Redis.
// It prints tables, and can write them and two charts into the documentation.
//
//	go run . -systems remote,redis -workers 64,256 -rounds 3
//
// It is a module of its own, so that raftlock does not depend on the other systems.
// docs/benchmarks.md says how it measures.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	var p plan
	names := flag.String("systems", strings.Join(systemNames(), ","), "the systems to measure")
	workers := flag.String("workers", "1,64,256,1024", "how many workers acquire and release")
	flag.IntVar(&p.refusers, "refusers", 256, "how many workers try a held lock; 0 leaves refusals out")
	flag.IntVar(&p.rounds, "rounds", 5, "how often each figure is measured")
	flag.DurationVar(&p.duration, "duration", 800*time.Millisecond, "how long one measurement takes, after a quarter of that to warm up")
	flag.StringVar(&p.dir, "dir", ".", "where the systems keep their data; it must be on a real disk")
	docs := flag.String("docs", "", "write the tables and charts into this `directory`, which has benchmarks.md")
	profile := flag.String("cpuprofile", "", "write a CPU profile of the whole run to this `file`")
	flag.Parse()

	if p.rounds < 1 || p.duration <= 0 || p.refusers < 0 || flag.NArg() > 0 {
		return errors.New("-rounds and -duration must be positive, -refusers at least 0, and all arguments flags")
	}
	if p.workers, err = parseWorkers(*workers); err != nil {
		return err
	}
	if p.systems, err = chooseSystems(strings.Split(*names, ","), os.Stderr); err != nil {
		return err
	}
	if *profile != "" {
		file, failed := os.Create(*profile)
		if failed != nil {
			return failed
		}
		defer func() {
			pprof.StopCPUProfile()
			err = errors.Join(err, file.Close())
		}()
		if err := pprof.StartCPUProfile(file); err != nil {
			return err
		}
	}
	r, err := p.run(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("\n%s\n%s\n%s", r.summary(), r.cpuTable(), r.goalTable())
	if *docs == "" {
		return nil
	}
	return r.writeDocs(*docs)
}

// parseWorkers reads a list such as "1,64", and sorts it.
func parseWorkers(list string) (workers []int, err error) {
	for field := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(field)
		if err != nil || n < 1 {
			return nil, fmt.Errorf("-workers: %q is not a positive number", field)
		}
		workers = append(workers, n)
	}
	slices.Sort(workers)
	return slices.Compact(workers), nil
}
