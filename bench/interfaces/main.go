//go:build linux

// Command interfaces times a lock through each interface of raftlock, beside Redis and etcdctl lock.
// It prints a Markdown table for docs/reference/benchmarks.md, which explains the method.
// It leaves out a row whose programs are not in PATH, and says so.
//
//	go run ./interfaces -rounds 1 -duration 100ms
//	go run ./interfaces -only 'Python|Node'
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"regexp"
	"syscall"
	"time"
)

type options struct {
	root, dir       string
	only            *regexp.Regexp
	rounds, callers int
	duration        time.Duration
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	if role := os.Getenv(roleVariable); role != "" {
		err = runMember(ctx, role)
	} else {
		err = run(ctx, parseFlags())
	}
	if stop(); err != nil {
		log.Fatal(err)
	}
}

func parseFlags() options {
	o := options{only: regexp.MustCompile("")}
	flag.StringVar(&o.root, "root", "..", "the checkout with the command, and the clients for Python and Node.js")
	flag.StringVar(&o.dir, "dir", "/dev/shm", "where the servers keep their data")
	flag.TextVar(o.only, "only", regexp.MustCompile(""), "measure only the interfaces that match this `regexp`")
	flag.IntVar(&o.rounds, "rounds", 3, "how often each figure is measured")
	flag.IntVar(&o.callers, "callers", 16, "how many callers are many")
	flag.DurationVar(&o.duration, "duration", 700*time.Millisecond, "the length of one load")
	flag.Parse()
	if o.rounds < 1 || o.callers < 1 || o.duration <= 0 || flag.NArg() > 0 {
		log.Fatal("-rounds, -callers and -duration must be positive, and there are no arguments")
	}
	return o
}

func run(ctx context.Context, o options) error {
	s, err := newSite(ctx, o)
	if err != nil {
		return err
	}
	defer s.close()
	rows, err := s.startRows()
	if err != nil {
		return err
	}
	seconds := o.duration.Seconds()
	loads := []load{{Callers: 1, Seconds: seconds}, {Callers: o.callers, Seconds: seconds}, {Callers: o.callers, Seconds: seconds, Contended: true}}
	for round := range o.rounds {
		log.Printf("round %d of %d", round+1, o.rounds)
		for _, r := range rows {
			if err := r.measure(loads, round == 0); err != nil {
				return fmt.Errorf("%s, TLS %t: %w", r.name, r.secure, err)
			}
		}
	}
	fmt.Print(table(rows, o.callers))
	return nil
}
