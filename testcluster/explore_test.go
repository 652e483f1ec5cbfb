package testcluster_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// childVariable is "default", "reduce" to also rerun a planted bug with fewer faults, or the first seed and the count.
const childVariable = "RAFTLOCK_EXPLORE_CHILD"

// TestExploreChild has the explorations that other tests run in a child process, mostly to see them fail.
func TestExploreChild(t *testing.T) {
	if os.Getenv(childVariable) == "" {
		return
	}
	var opts []testcluster.ExploreOption
	if os.Getenv(childVariable) != "reduce" {
		opts = append(opts, testcluster.WithoutReruns())
	}
	var first, count int
	if _, err := fmt.Sscan(os.Getenv(childVariable), &first, &count); err == nil {
		opts = append(opts, testcluster.WithSeeds(uint64(first), count))
	}
	for name, service := range plantedServices {
		t.Run(name, func(t *testing.T) { testcluster.Explore(t, service.scenario(true), opts...) })
	}
	for name, misuse := range misuses {
		t.Run(name, misuse.test)
	}
	for name, gap := range gaps {
		t.Run(name, briefly(gap.serve))
	}
	for name, serve := range deadlocks {
		t.Run(name, briefly(serve))
	}
	for name, serve := range zombies {
		t.Run(name, briefly(serve, testcluster.WithoutReruns()))
	}
	for name, nest := range wrongOrders {
		t.Run(name, inBothOrders(nest))
	}
	for name, via := range protocols {
		t.Run("abandoned_"+name, via.deadlocking(takeWith(), testcluster.WithoutReruns()))
	}
	t.Run("leak_with_check", exploring(leakWithCheck, brief(testcluster.WithoutReruns(), testcluster.WithFaults(testcluster.FaultLeaderCrash))...))
	t.Run("minutely_with_check", exploring(minutelyWithCheck, brief(testcluster.WithFaults(testcluster.FaultLeaderCrash))...))
	t.Run("late_steps", exploring(lateSteps, brief(testcluster.WithFaults(testcluster.FaultCut), testcluster.WithoutReruns())...))
	t.Run("elusive_steps", briefly(elusiveSteps()))
	t.Run("too_few_seeds", briefly(leading(fortySteps), testcluster.WithExtraSeeds(1)))
	t.Run("write_in_first_run", briefly(writeInFirstRun()))
	t.Run("ended_during_start", briefly(startSlowly, testcluster.WithFaults(testcluster.FaultKill, testcluster.FaultRollingRestart)))
	t.Run("replaced_during_start", briefly(migrateSlowly, testcluster.WithFaults(testcluster.FaultRollingRestart)))
	t.Run("leak_until_rollout", briefly(leakInFirstProcesses, testcluster.WithFaults(testcluster.FaultRollingRestart), testcluster.WithoutReruns()))
	t.Run("check_of_duration", exploring(expectsTheDuration, brief()...))
	t.Run("leak_beside_kills", briefly(leakAfterKill, testcluster.WithFaults(testcluster.FaultKill), testcluster.WithoutReruns()))
	t.Run("unknown_host", running(1, callsUnknownHost))
	t.Run("log_seed", exploring(logSeed, testcluster.WithDuration(time.Second)))
	t.Run("invariant", exploring(withInvariant(true, new(int)), opts...))
	t.Run("grpc_bug", exploring(grpcScenario(true), opts...))
	t.Run("guide_bug", func(t *testing.T) { exploreDeposits(t, depositWithBug) })
	t.Run("guide_fix", func(t *testing.T) { exploreDeposits(t, depositFixed) })
	t.Run("correct", func(t *testing.T) { testcluster.Explore(t, plantedServices["no_token"].scenario(false), opts...) })
}

// exploreInChild uses one processor, on which seeds repeat best and the race detector does not crash.
func exploreInChild(tb testing.TB, name, seeds string, args ...string) (output string, failed bool) {
	tb.Helper()
	self, err := os.Executable()
	if err != nil {
		tb.Fatal(err)
	}
	child := exec.CommandContext(tb.Context(), self, append([]string{"-test.run=^TestExploreChild$/^" + name + "$", "-test.cpu=1", "-test.timeout=10m"}, args...)...)
	child.Env = append(os.Environ(), childVariable+"="+seeds)
	out, err := child.CombinedOutput()
	if strings.Contains(string(out), "DATA RACE") {
		tb.Errorf("%s", out)
	}
	return string(out), err != nil
}

func wantOutput(t *testing.T, output string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(output) {
			t.Errorf("the output lacks %q:\n%s", pattern, output)
		}
	}
}

func skipUnderRace(t *testing.T) {
	if testsize.Raced(true, false) {
		t.Skip("a search takes too long in make race, which runs the corrected services")
	}
}

func TestExploreFindsPlantedBugs(t *testing.T) {
	testsize.FullOnly(t)
	skipUnderRace(t)
	for name := range plantedServices {
		t.Run(name, func(t *testing.T) {
			out, _ := exploreInChild(t, name, "default")
			wantOutput(t, out, corrupted)
			if strings.Contains(out, "no process has called Step") {
				t.Errorf("a service with steps gets a warning:\n%s", out)
			}
		})
	}
}

func TestExplorePassesCorrectedServices(t *testing.T) {
	testsize.FullOnly(t)
	for name, service := range plantedServices {
		if testsize.Raced(name == "no_token" || name == "job_not_idempotent", true) {
			t.Run(name, exploring(service.scenario(false), testcluster.WithSeeds(1, 1)))
		}
	}
}

var repeatCommand = regexp.MustCompile(`go test github.com/raftlock/raftlock/testcluster -run '(.*seed=(\d+)\$)'`)

func TestExploreExplainsAFailure(t *testing.T) {
	testsize.FullOnly(t)
	skipUnderRace(t)
	dir := t.TempDir()
	out, _ := exploreInChild(t, "no_token", "reduce", "-test.artifacts", "-test.outputdir="+dir)
	wantOutput(t, out, `p\d+ +FAULT pause`, `gets "counter" with token \d+`, `STALE step .*\(explore_services_test.go:\d+, from explore_services_test.go:\d+\)`)
	wantOutput(t, out, `fails with only \d of the seed's \d+ faults`)
	command := repeatCommand.FindAllStringSubmatch(out, -1)
	if len(command) != 1 || strings.Count(out, "\n") > 90 {
		t.Fatalf("want one short report, of the first failing seed:\n%s", out)
	}
	again, _ := exploreInChild(t, "", "default", "-test.v", "-test.run="+command[0][1])
	if ran := regexp.MustCompile(`RUN .*seed=(\d+)`).FindAllStringSubmatch(again, -1); len(ran) != 1 || ran[0][1] != command[0][2] {
		t.Errorf("%s runs %q", command[0][0], ran)
	}
	var whole []byte
	err := filepath.WalkDir(dir, func(path string, _ os.DirEntry, err error) error {
		if filepath.Base(path) == "timeline.txt" {
			whole, err = os.ReadFile(path)
		}
		return err
	})
	if err != nil || len(whole) < len(out) {
		t.Errorf("the whole timeline has %d bytes: %v", len(whole), err)
	}
}

func exploring(test func(*testing.T, *testcluster.Scenario), opts ...testcluster.ExploreOption) func(*testing.T) {
	return func(t *testing.T) { testcluster.Explore(t, test, opts...) }
}

func running(n int, serve func(context.Context, *testcluster.Process) error) func(*testing.T) {
	return exploring(func(_ *testing.T, s *testcluster.Scenario) { s.Run(n, serve) },
		testcluster.WithDuration(time.Second), testcluster.WithFaults(testcluster.FaultLeaderCrash))
}

func lead(ctx context.Context, p *testcluster.Process) error {
	return client.Lead(ctx, p.Client(), "leader", func(ctx context.Context, _ int64) error {
		return repeat(ctx, func() { _ = testcluster.Step(ctx) })
	}, client.WithTTL(5*time.Second))
}

func doNothing(*testing.T, *testcluster.Scenario) {}

var misuses = map[string]struct {
	test func(*testing.T)
	told string
}{
	"no_seeds":      {exploring(doNothing, testcluster.WithSeeds(1, 0)), "the count is 0"},
	"no_unit":       {exploring(doNothing, testcluster.WithDuration(60)), "the duration is 60ns"},
	"no_faults":     {exploring(doNothing, testcluster.WithFaults()), "at least one kind"},
	"unknown_fault": {exploring(doNothing, testcluster.WithFaults("flood")), `"flood" is not one of`},
	"idle_exempt":   {exploring(doNothing, testcluster.WithExemptTables("audit")), "no effect without CheckLocks"},
	"empty_exempt":  {exploring(doNothing, testcluster.CheckLocks(), testcluster.WithExemptTables("")), "a name is empty"},
	"empty_column":  {exploring(doNothing, testcluster.CheckLocks(), testcluster.WithExemptColumns("users", "")), "a name is empty"},
	"nil_option":    {exploring(doNothing, nil), "an option of Explore is nil"},
	"nil_test":      {exploring(nil), "the function passed to Explore is nil"},
	"nil_service":   {running(1, nil), "the function passed to Run is nil"},
	"no_processes":  {running(0, lead), "at least 1 process"},
	"no_Run":        {exploring(doNothing), "did not call Scenario.Run"},
	"in_a_bubble":   {func(t *testing.T) { synctest.Test(t, exploring(doNothing)) }, "outside of synctest.Test"},
	"late_check": {exploring(func(_ *testing.T, s *testcluster.Scenario) {
		s.Run(1, lead)
		s.OnRecovered(func() {})
	}, testcluster.WithDuration(time.Second)), "OnRecovered is called after Run"},
	"fatal_check": {exploring(func(t *testing.T, s *testcluster.Scenario) {
		s.OnRecovered(func() { t.Fatal("stuck") })
		s.Run(1, lead)
	}, testcluster.WithDuration(time.Second)), `stuck\n.*seed 1 has failed`},
	"no_grant":    {running(1, func(context.Context, *testcluster.Process) error { return nil }), "(?s)no process has called Step.*no lock was ever granted"},
	"panic":       {running(1, func(context.Context, *testcluster.Process) error { panic("boom") }), "(?s)p1 has panicked: boom.*seed 1 has failed"},
	"early_error": {running(1, func(context.Context, *testcluster.Process) error { return errors.New("boom") }), "before it was told to stop: boom"},
	"error_at_stop": {running(1, func(ctx context.Context, p *testcluster.Process) error {
		_ = lead(ctx, p)
		return errors.New("boom")
	}), "while it stopped: boom"},
	"no_stop": {running(1, func(ctx context.Context, p *testcluster.Process) error {
		_ = lead(ctx, p)
		select {}
	}), "(?s)p1 does not stop.*seed 1 has failed"},
	"busy_loop": {running(1, func(ctx context.Context, p *testcluster.Process) error {
		_ = lead(ctx, p)
		for {
			_ = client.Do(ctx, p.Client(), "a", func(context.Context, int64) error { return nil })
		}
	}), "p1 does not stop"},
	"retry_after_kill": {exploring(func(_ *testing.T, s *testcluster.Scenario) {
		s.Run(1, func(ctx context.Context, p *testcluster.Process) error {
			_ = lead(ctx, p)
			for testcluster.Step(ctx) != nil {
				time.Sleep(time.Second)
			}
			return nil
		})
	}, testcluster.WithDuration(time.Second), testcluster.WithFaults(testcluster.FaultKill)), "p1 does not stop.*It was killed"},
	"leak": {running(1, func(ctx context.Context, p *testcluster.Process) error {
		go forgotten(make(chan int))
		return lead(ctx, p)
	}), "(?s)never end.*forgotten.*seed 1 has failed"},
	"early_start": {exploring(doNothing, testcluster.WithStartTime(time.Unix(0, 0))), "the year is 1970"},
	"crash_loop": {briefly(func(context.Context, *testcluster.Process) error {
		time.Sleep(10 * time.Second)
		return errors.New("boom")
	}, testcluster.WithRestarts(), testcluster.WithFaults(testcluster.FaultLeaderCrash)), "before it was told to stop: boom"},
	"test_context": {exploring(func(t *testing.T, s *testcluster.Scenario) {
		s.Run(1, locking(func(ctx context.Context, _ int64) error {
			return errors.Join(testcluster.Step(ctx), testcluster.Step(t.Context()))
		}))
	}, brief()...), "step without a process"},
	"unknown_driver": {running(1, func(_ context.Context, p *testcluster.Process) error {
		_, err := p.OpenDB("oracle", "")
		return err
	}), `unknown driver "oracle"`},
	"socket": {briefly(func(context.Context, *testcluster.Process) error {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err == nil {
			_, err = listener.Accept()
		}
		return err
	}, testcluster.WithStallCheck(100*time.Millisecond)), "(?s)seed=1 hangs.*real socket.*explore_test.go"},
	"spin": {briefly(func(context.Context, *testcluster.Process) error {
		for {
			runtime.Gosched()
		}
	}, testcluster.WithStallCheck(100*time.Millisecond)), "(?s)seed=1 hangs.*without ever waiting.*explore_test.go"},
	"once": {briefly(func(ctx context.Context, _ *testcluster.Process) error {
		load := sync.OnceValue(func() error { return testcluster.Step(ctx) })
		go load()
		return load()
	}, testcluster.WithStallCheck(100*time.Millisecond)), "(?s)seed=1 hangs.*sync.OnceValue, whose.*explore_test.go"},
	"mutex_inside_a_once": {briefly(func(ctx context.Context, _ *testcluster.Process) error {
		var mu sync.Mutex
		load := func() error {
			mu.Lock()
			defer mu.Unlock()
			return testcluster.Step(ctx)
		}
		go sync.OnceValue(load)()
		return sync.OnceValue(load)()
	}, testcluster.WithStallCheck(100*time.Millisecond)), "seed=1 hangs.*waits for a sync.Mutex"},
	"nil_invariant": {exploring(func(_ *testing.T, s *testcluster.Scenario) { s.Invariant(nil) }), "the function passed to Invariant is nil"},
	"mutex": {exploring(func(_ *testing.T, s *testcluster.Scenario) {
		var mu sync.Mutex
		s.Run(9, func(ctx context.Context, _ *testcluster.Process) error {
			mu.Lock()
			defer mu.Unlock()
			return testcluster.Step(ctx)
		})
	}), "(?s)seed=1 hangs.*sync.Mutex.*explore_test.go"},
}

func TestExploreReportsMisuse(t *testing.T) {
	testsize.FullOnly(t)
	for name, misuse := range misuses {
		t.Run(name, func(t *testing.T) {
			out, failed := exploreInChild(t, name, "default")
			if !failed {
				t.Error("the test passes")
			}
			wantOutput(t, out, misuse.told)
		})
	}
}

// Each of 20 runs has the default settings. Each of 20 more has other seeds, and its failing seed is repeated.
func TestMeasureExploreDetection(t *testing.T) {
	testsize.MeasureOnly(t)
	for name := range plantedServices {
		t.Run(name, func(t *testing.T) {
			found := map[string]int{}
			try := func(kind, seeds string) []string {
				out, _ := exploreInChild(t, name, seeds)
				if strings.Contains(out, corrupted) {
					found[kind]++
				}
				return repeatCommand.FindStringSubmatch(out)
			}
			for run := range 20 {
				try("default", "default")
				if command := try("other seeds", fmt.Sprint(100*(run+1), 30)); command != nil {
					try("repeat", command[2]+" 1")
				}
			}
			t.Log("found, of 20:", found)
			if found["default"] < 20 {
				t.Error("the default settings have missed the bug")
			}
		})
	}
}

func TestMeasureExploreFalseAlarms(t *testing.T) {
	testsize.MeasureOnly(t)
	for name, service := range plantedServices {
		t.Run(name, exploring(service.scenario(false), testcluster.WithSeeds(1, 1000)))
	}
}

// The default is 30 seeds. A child process runs them, because virtual time needs a *testing.T.
func BenchmarkExplore(b *testing.B) {
	for _, seeds := range []int{10, 30, 90} {
		b.Run(fmt.Sprint("seeds=", seeds), func(b *testing.B) {
			for b.Loop() {
				if out, failed := exploreInChild(b, "correct", fmt.Sprint(1, seeds), "-test.cpu=2"); failed {
					b.Fatal(out)
				}
			}
			b.ReportMetric(b.Elapsed().Seconds()/float64(b.N*seeds), "s/seed")
		})
	}
}
