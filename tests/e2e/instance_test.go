package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// instanceTTL is that of an instance's locks.
const instanceTTL = time.Second

// instance is a child that wants to lead, and runs one scheduled job after the other. All
// instances append what they do to one file: instant, process, what, and a token or the
// number of a job.
type instance struct {
	locks client.Client
	log   *os.File
}

func instanceLog(dir string) string { return filepath.Join(dir, "instances.log") }

// startInstance begins with the job of that number. The instance runs until its process ends.
func (c *child) startInstance(job int64) error {
	log, err := os.OpenFile(instanceLog(filepath.Dir(c.dir)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	in := &instance{c.client, log}
	go func() {
		err := client.Lead(context.Background(), in.locks, "leader", in.lead, client.WithTTL(instanceTTL))
		panic(fmt.Sprint("Lead has returned ", err))
	}()
	go in.runJobs(job)
	return nil
}

func (in *instance) note(at bootTime, what string, n int64) {
	if _, err := fmt.Fprintln(in.log, at, os.Getpid(), what, n); err != nil {
		panic(err)
	}
}

// lead notes instants at which its context was alive. It reads the clock first.
func (in *instance) lead(ctx context.Context, token int64) error {
	for now := bootNow(); ctx.Err() == nil; now = bootNow() {
		in.note(now, "leads", token)
		<-time.After(10 * time.Millisecond)
	}
	return nil
}

func (in *instance) runJobs(job int64) {
	random := rand.New(rand.NewPCG(testsize.FirstSeed(), uint64(job)))
	for {
		var work context.Context
		ran, err := client.Once(context.Background(), in.locks, fmt.Sprint("job-", job), longTTL, func(ctx context.Context, _ int64) error {
			work = ctx
			if now := bootNow(); ctx.Err() == nil {
				in.note(now, "begins", job)
			}
			<-time.After(time.Duration(random.Int64N(int64(100 * time.Millisecond))))
			if ctx.Err() == nil {
				in.note(bootNow(), "succeeds", job)
			}
			return nil
		}, client.WithTTL(instanceTTL))
		switch {
		case err != nil:
			in.note(bootNow(), "fails", job)
			<-time.After(10 * time.Millisecond)
			continue
		case ran && !errors.Is(context.Cause(work), client.ErrLockLost):
			in.note(bootNow(), "records", job)
		default: // done elsewhere, or recorded here after the lock was lost
			in.note(bootNow(), "skips", job)
		}
		job++
	}
}
