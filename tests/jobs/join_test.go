package jobs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/schedule"
)

// joined returns the configurations of four instances with Join and a secret.
func joined(t *testing.T, memory int64) (configs []embed.Config) {
	addresses, text := []string{testport.Reserve(t), testport.Reserve(t), testport.Reserve(t)}, secret.New()
	for _, address := range append(addresses, testport.Reserve(t)) {
		configs = append(configs, joinAt(address, strings.Join(addresses, ","), text, t.TempDir(), memory))
	}
	return configs
}

func joinAt(address, peers, text, dir string, memory int64) embed.Config {
	return embed.Config{ListenPeer: address, Join: []string{peers}, Secret: text, DataDir: dir, Memory: memory, AutoInit: true, InitPause: time.Millisecond}
}

func startMembers(t *testing.T, configs ...embed.Config) (members []*embed.Member) {
	for _, cfg := range configs {
		m, err := embed.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		members = append(members, m)
	}
	for _, m := range members {
		select {
		case <-m.Ready():
		case <-m.Done():
			t.Fatal(m.Err())
		}
	}
	return members
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startJob runs a job until the test ends.
func startJob(t *testing.T, c client.RaftLockClient, name, expression string, fn schedule.Func, opts ...schedule.Option) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := schedule.Run(t.Context(), c, name, expression, fn, opts...); t.Context().Err() == nil {
			t.Error(err)
		}
	})
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end, tick := time.Now().Add(20*time.Minute), time.Tick(200*time.Millisecond); !holds(); <-tick {
		if t.Failed() || time.Now().After(end) {
			t.Fatal("not reached: ", what)
		}
	}
}

// The least Memory admits 16 large listings at a time.
func TestManyJobsWithJoinOnAnInstanceWithoutAVote(t *testing.T) {
	testsize.FullOnly(t)
	jobs, configs := testsize.Pick(200, 1000), joined(t, 64<<20)
	voters := startMembers(t, configs[:3]...)
	eventually(t, "three members", func() bool { return voters[0].IsMember() && voters[1].IsMember() && voters[2].IsMember() })
	extra := startMembers(t, configs[3])[0]
	ctx, operator := t.Context(), voters[0].Client()
	var runs atomic.Int32
	for i := range jobs {
		startJob(t, extra.Client(), fmt.Sprint("tenant-", i), "0 0 * 2 MON#5", func(context.Context, time.Time, int64) error { runs.Add(1); return nil },
			schedule.WithDrain(time.Minute), schedule.OnError(func(_ time.Time, err error) {
				if errors.Is(err, client.ErrRateLimit) { // a busy machine can cause others
					t.Error(err)
				}
			}))
	}
	eventually(t, "all jobs are registered", func() bool {
		list, _ := jobrecord.List(ctx, operator, "*")
		return len(list) == jobs
	})
	must(t, schedule.Pause(ctx, extra.Client(), "tenant-0"))
	var requests sync.WaitGroup
	for first := range 50 {
		requests.Go(func() {
			for i := first; i < jobs; i += 50 {
				if _, err := schedule.Trigger(ctx, operator, fmt.Sprint("tenant-", i), time.Time{}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	requests.Wait()
	eventually(t, "all jobs have run", func() bool { return int(runs.Load()) == jobs })
	eventually(t, "the paused job shows its run", func() bool {
		list, _ := jobrecord.List(ctx, extra.Client(), "tenant-0")
		return len(list) == 1 && list[0].Paused && !list[0].LastSuccess.IsZero()
	})
}

const (
	processJobs   = 10_000
	processMemory = 1 << 30
)

// Three processes run the jobs. This one is a fourth instance, and holds a lock meanwhile.
func TestHolderKeepsItsLockBesideTenThousandJobs(t *testing.T) {
	testsize.MeasureOnly(t)
	if args := strings.Split(os.Getenv("JOBS_INSTANCE"), "\n"); len(args) == 5 {
		runInstance(t, joinAt(args[0], args[1], args[2], args[3], processMemory), args[4])
	}
	configs := joined(t, processMemory)
	out, err := os.OpenFile(filepath.Join(t.TempDir(), "out"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must(t, err)
	defer out.Close()
	lines := func(word string) [][]string {
		text, _ := os.ReadFile(out.Name())
		return regexp.MustCompile(`(?m)^`+word+` (\S+) (.*)$`).FindAllStringSubmatch(string(text), -1)
	}
	expression := time.Now().UTC().Add(150 * time.Second).Format("4 15 * * *")
	for _, cfg := range configs[:3] {
		instance := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=30m")
		instance.Env = append(os.Environ(), "JOBS_INSTANCE="+strings.Join([]string{cfg.ListenPeer, cfg.Join[0], cfg.Secret, cfg.DataDir, expression}, "\n"))
		instance.Stdout, instance.Stderr = out, t.Output()
		must(t, instance.Start())
		t.Cleanup(func() { _ = instance.Wait() }) // the context has killed it
	}
	eventually(t, "the instances are ready", func() bool { return len(lines("ready")) == 3 })
	must(t, client.Do(t.Context(), startMembers(t, configs[3])[0].Client(), "unrelated", func(held context.Context, _ int64) error {
		eventually(t, "all jobs have run", func() bool { return held.Err() != nil || len(lines("run")) >= processJobs })
		return nil
	}, client.WithTTL(10*time.Second), client.WithWait(time.Minute)))
	runs, errs, ran := lines("run"), lines("error"), map[string]bool{}
	for _, run := range runs {
		ran[run[1]] = true
	}
	if t.Logf("%d errors, the last start after %s", len(errs), runs[len(runs)-1][2]); len(ran) != processJobs || len(errs) > 0 {
		t.Errorf("%d jobs have run; the first errors: %q", len(ran), errs[:min(3, len(errs))])
	}
}

// runInstance runs until its process is killed.
func runInstance(t *testing.T, cfg embed.Config, expression string) {
	member := startMembers(t, cfg)[0]
	fmt.Println("ready at", cfg.ListenPeer)
	for i := range processJobs {
		startJob(t, member.Client(), fmt.Sprint("tenant-", i), expression, func(_ context.Context, due time.Time, _ int64) error {
			_, err := fmt.Println("run", i, time.Since(due))
			return err
		}, schedule.OnError(func(_ time.Time, err error) { fmt.Println("error", i, err) }))
	}
	<-member.Done()
	t.Fatal(member.Err())
}
