// Command busyhost measures what a traffic spike in a service does to its locks.
//
//	go run ./busyhost
//	go run ./busyhost -shapes redis,all,all-paced -rounds 1
//	go run ./busyhost -shapes hangs-one,dies-all -against 30c7e726 -parallel 4
//	go run ./busyhost -shapes all -rounds 1 -traces /tmp/traces
//
// It starts three instances of an HTTP service with Join, a secret and GOMAXPROCS=2. Each holds one
// lock with a TTL of 10 s and one of 30 s, and leads an election without options. During the spike, each
// also gets a health probe every second, and ten calls a second that take a free lock within 10 s and release it. Those arrive
// independently of the answers. The shapes of the spike are in shape.go. In some, the leader hangs,
// dies or closes after 5 s, while none, one follower or all of the instances are busy.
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
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftlock/raftlock/bench/internal/twin"
)

// options apply to all shapes.
type options struct {
	Length     time.Duration
	Burn, Logs bool
	Traces     string

	twin string // this program, built against another commit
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
	parallel := flag.Int("parallel", 1, "how many measurements run at once; the machine must stay mostly idle")
	against := flag.String("against", "", "also measure each shape as of this `commit`, which must have package pace")
	flag.DurationVar(&o.Length, "for", 40*time.Second, "how long a spike lasts")
	flag.BoolVar(&o.Burn, "burn", false, "really compute; the instances then compete for this machine")
	flag.BoolVar(&o.Logs, "v", false, "show the logs of the instances")
	flag.StringVar(&o.Traces, "traces", "", "write an execution trace of each instance into this `directory`")
	flag.Parse()
	if min(*rounds, *parallel) < 1 || o.Length <= 0 || flag.NArg() > 0 {
		return errors.New("-rounds, -parallel and -for must be positive, and all arguments flags")
	}
	chosen, err := chooseShapes(*names)
	if err != nil {
		return err
	}
	if *against != "" {
		dir, err := os.MkdirTemp("", "busyhost")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		o.twin, chosen = filepath.Join(dir, "twin"), withTwins(chosen, *against)
		if err := twin.Build(ctx, *against, "./busyhost", "", o.twin); err != nil {
			return err
		}
	}
	results, err := measureAll(ctx, slices.Repeat(chosen, *rounds), *parallel, o)
	if err != nil {
		return err
	}
	fmt.Println(header)
	for _, s := range chosen {
		fmt.Println(row(s, results[s.key(s.Name)], results))
	}
	return nil
}

// withTwins adds a twin after each shape of raftlock: the same one, as of the commit.
func withTwins(chosen []shape, commit string) (all []shape) {
	for _, s := range chosen {
		if all = append(all, s); s.Role != viaRedis {
			s.commit = commit
			all = append(all, s)
		}
	}
	return all
}

func measureAll(ctx context.Context, turns []shape, parallel int, o options) (map[string][]result, error) {
	var mu sync.Mutex
	results := map[string][]result{}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, s := range turns {
		group.Go(func() error {
			key := s.key(s.Name)
			r, err := measure(ctx, s, o)
			if err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
			mu.Lock()
			defer mu.Unlock()
			results[key] = append(results[key], r)
			fmt.Fprintln(os.Stderr, row(s, []result{r}, results))
			return nil
		})
	}
	return results, group.Wait()
}
