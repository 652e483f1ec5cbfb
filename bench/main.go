package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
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
	if job := os.Getenv(jobVariable); job != "" {
		return runJob(ctx, job)
	}
	var p plan
	only := flag.String("targets", "", "measure only what these targets need: all, or some of "+strings.Join(targetNames(), ","))
	names := flag.String("systems", strings.Join(namesOf(systems), ","), "the systems to measure")
	workers := flag.String("workers", "1,64,256,1024", "how many workers acquire and release")
	flag.IntVar(&p.refusers, "refusers", 256, "how many workers try a held lock; 0 leaves refusals out")
	flag.IntVar(&p.rounds, "rounds", 3, "how often each figure is measured")
	flag.DurationVar(&p.duration, "duration", 2*time.Second, "how long each measurement of a rate takes")
	parts := flag.String("parts", "rates,silence", "what to measure")
	flag.IntVar(&p.silences, "silences", 2, "how often the leader goes silent in each round; 0 leaves that out")
	flag.DurationVar(&p.roundTrip, "roundtrip", 0, "add this round trip to each connection of raftlock, and leave the other systems out")
	flag.BoolVar(&p.bare, "bare", false, "measure one caller of Do without a job, a leader and an open status page beside it")
	flag.StringVar(&p.against, "against", "", "also measure each row of raftlock as of this `commit`, which must have Join")
	flag.StringVar(&p.dir, "dir", ".", "where the systems keep their data; use a real disk, except for make diskless")
	docs := flag.String("docs", "", "write the tables and charts into this `directory`, which has reference/benchmarks.md and pictures/")
	flag.StringVar(&p.profiles, "profiles", "", "write a CPU profile of each measurement into this `directory`")
	flag.StringVar(&p.cpuProfile, "cpuprofile", "", "run all systems in one process, and write its CPU profile to this `file`")
	flag.Parse()

	if p.rounds < 1 || p.duration <= 0 || min(p.refusers, p.silences) < 0 || p.roundTrip < 0 || flag.NArg() > 0 {
		return errors.New("-rounds and -duration must be positive, other numbers at least 0, and all arguments flags")
	}
	if p.workers, err = parseWorkers(*workers); err != nil {
		return err
	}
	if err := p.choose(*names, *parts, *only); err != nil {
		return err
	}
	var r *report
	if err := profiled(p.cpuProfile, func() (err error) { r, err = p.run(ctx); return err }); err != nil {
		return err
	}
	if p.only != nil { // too few figures for the documentation
		fmt.Print("\n", paragraphs(r.cellTable(), r.targetTable(), r.twinTable()))
		return nil
	}
	fmt.Print("\n", paragraphs(r.cpuTable(), r.ratioTable(), r.goalTable(), r.targetTable(), r.summary(), r.twinTable()))
	isPlainRun := p.against == "" && p.roundTrip == 0 && !p.bare && slices.Equal(p.parts, allParts)
	if *docs == "" || !isPlainRun {
		return nil
	}
	return r.writeDocs(*docs)
}

// choose reads the flags -systems, -parts and -targets.
func (p *plan) choose(names, parts, only string) (err error) {
	if p.systems, err = chooseSystems(strings.Split(names, ","), os.Stderr); err != nil {
		return err
	}
	if p.parts, err = chooseParts(parts); err != nil {
		return err
	}
	if p.only, err = chooseTargets(only); err != nil {
		return err
	}
	if p.only != nil {
		p.parts = []part{rates}
	}
	if p.roundTrip > 0 {
		p.systems = slices.DeleteFunc(p.systems, func(s system) bool { return !s.isRaftlock() })
	}
	if p.against != "" {
		p.systems, err = withTwins(p.systems, p.against)
	}
	return err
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
