// Command busyhost measures what a traffic spike in a service does to its locks.
//
//	go run ./busyhost
//	go run ./busyhost -shapes redis,all,all-paced -rounds 1
//	go run ./busyhost -shapes all -rounds 1 -traces /tmp/traces
//
// It starts three instances of an HTTP service with Join, a secret and GOMAXPROCS=2. Each holds one
// lock with a TTL of 10 s and one of 30 s. During the spike, each also gets a health probe every
// second, and ten calls a second that take a free lock within 10 s and release it. Those arrive
// independently of the answers. The shapes of the spike are in shape.go.
//
// On Linux, a request "computes" by sleeping without giving up its processor. So Go's scheduler is
// saturated as on three separate machines, while this one stays almost idle. With -burn, and on
// other systems, it really computes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// options apply to all shapes.
type options struct {
	Length     time.Duration
	Burn, Logs bool
	Traces     string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "busyhost:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	if job := os.Getenv(jobVariable); job != "" {
		return runInstance(ctx, job)
	}
	var o options
	names := flag.String("shapes", shapeNames(), "the shapes to measure")
	rounds := flag.Int("rounds", 3, "how often each shape is measured")
	flag.DurationVar(&o.Length, "for", 40*time.Second, "how long a spike lasts")
	flag.BoolVar(&o.Burn, "burn", false, "really compute; the instances then compete for this machine")
	flag.BoolVar(&o.Logs, "v", false, "show the logs of the instances")
	flag.StringVar(&o.Traces, "traces", "", "write an execution trace of each instance into this `directory`")
	flag.Parse()
	if *rounds < 1 || o.Length <= 0 || flag.NArg() > 0 {
		return errors.New("-rounds and -for must be positive, and all arguments flags")
	}
	chosen, err := chooseShapes(*names)
	if err != nil {
		return err
	}
	results := map[string][]result{}
	for range *rounds {
		for _, s := range chosen {
			r, err := measure(ctx, s, o)
			if err != nil {
				return fmt.Errorf("%s: %w", s.Name, err)
			}
			results[s.Name] = append(results[s.Name], r)
			fmt.Fprintln(os.Stderr, row(s, []result{r}, results))
		}
	}
	fmt.Println(header)
	for _, s := range chosen {
		fmt.Println(row(s, results[s.Name], results))
	}
	return nil
}
