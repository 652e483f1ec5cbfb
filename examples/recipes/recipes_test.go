package recipes

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

func TestRecipesAreShortAndNameTheirLimits(t *testing.T) {
	source, err := os.ReadFile("recipes.go")
	if err != nil {
		t.Fatal(err)
	}
	recipes := regexp.MustCompile(`(?m)((?:^//.*\n)+)(func (?s:.*?)^}\n)`).FindAllStringSubmatch(string(source), -1)
	if have := strings.Count(string(source), "\nfunc "); len(recipes) != have {
		t.Errorf("%d of %d recipes have a comment", len(recipes), have)
	}
	for _, recipe := range recipes {
		comment, code := recipe[1], recipe[2]
		if strings.Count(code, "\n") > 14 {
			t.Errorf("this recipe has more than 14 lines:\n%s", code)
		}
		if !strings.Contains(comment, "If a machine dies") || !strings.Contains(comment, "Do not use it") {
			t.Errorf("this recipe does not say when not to use it, and what happens when a machine dies:\n%s", recipe[0])
		}
	}
}

// together runs n instances, each with a client of its own, and waits for them.
func together(t *testing.T, n int, instance func(i int, locks *testcluster.Client) error) {
	cluster := testcluster.New(t, 3)
	cluster.RequireReleased()
	var instances sync.WaitGroup
	for i := range n {
		locks := cluster.ClientOn(i % 3)
		instances.Go(func() {
			if err := instance(i, locks); err != nil {
				t.Error(err)
			}
		})
	}
	instances.Wait()
}

// crowd counts who works at the same time.
type crowd struct {
	sync.Mutex
	now, most, all int
}

func (c *crowd) work(context.Context, int64) error {
	c.Lock()
	c.now++
	c.most, c.all = max(c.most, c.now), c.all+1
	c.Unlock()
	time.Sleep(100 * time.Millisecond)
	c.Lock()
	defer c.Unlock()
	c.now--
	return nil
}

func TestNightly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reports crowd
		together(t, 3, func(_ int, locks *testcluster.Client) error {
			return Nightly(t.Context(), locks, time.Now(), reports.work)
		})
		if reports.all != 1 {
			t.Errorf("the report was written %d times", reports.all)
		}
	})
}

func TestStartBeforeTwoDoesNotSuppressTheNight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 3).Client()
		night := time.Date(2030, 1, 1, 2, 0, 0, 0, time.UTC)
		for _, hours := range []time.Duration{0, 8, 23, 24} {
			now, ran := night.Add(hours*time.Hour), false
			err := Nightly(t.Context(), locks, now, func(context.Context, int64) error { ran = true; return nil })
			if err != nil || ran != (now.Hour() == 2) {
				t.Errorf("at %v: ran %v, error %v", now, ran, err)
			}
		}
	})
}

// The instance that writes the report is cut off halfway. Another one writes it in the
// same night, and no third one does.
func TestReportIsWrittenAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		first, written := cluster.Client(), 0
		failed := make(chan error, 1)
		go func() {
			failed <- Nightly(t.Context(), first, time.Now(), func(ctx context.Context, _ int64) error {
				<-ctx.Done()
				return ctx.Err()
			})
		}()
		synctest.Wait()
		first.Cut()
		for range 2 {
			err := Nightly(t.Context(), cluster.Client(), time.Now(), func(context.Context, int64) error {
				written++
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := <-failed; err == nil || written != 1 {
			t.Errorf("the first instance ends with %v, the others have written %d reports", err, written)
		}
	})
}

// A report that is written late in the day does not suppress the next night's.
func TestLateReportSkipsNoNight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, written := testcluster.New(t, 1).Client(), 0
		write := func(context.Context, int64) error {
			written++
			return nil
		}
		for _, now := range []string{"2030-01-01 09:00", "2030-01-01 23:00", "2030-01-02 02:00"} {
			at, _ := time.Parse("2006-01-02 15:04", now) // they are valid
			if err := Nightly(t.Context(), locks, at, write); err != nil {
				t.Fatal(err)
			}
		}
		if written != 2 {
			t.Errorf("%d reports in two nights", written)
		}
	})
}

func TestScheduleAndFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		ctx, stop := context.WithCancel(t.Context())
		var instances sync.WaitGroup
		defer instances.Wait()
		defer stop()
		var target atomic.Value
		after := func(d time.Duration, want string) {
			t.Helper()
			time.Sleep(d)
			if got := target.Load(); got != want {
				t.Errorf("the leader is at %q, want %q", got, want)
			}
		}
		serve := func(ctx context.Context, _ int64) error {
			<-ctx.Done()
			return nil
		}
		one, two, follower := cluster.Client(), cluster.Client(), cluster.Client()
		instances.Go(func() { Follow(ctx, follower, func(address string) { target.Store(address) }) })
		after(2*time.Second, "")
		instances.Go(func() { _ = Schedule(ctx, one, "one:80", serve) }) // it ends with ctx
		after(2*time.Second, "one:80")
		instances.Go(func() { _ = Schedule(ctx, two, "two:80", serve) })
		after(2*time.Second, "one:80")
		one.Cut()
		after(12*time.Second, "two:80")
	})
}

func TestTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var transfers crowd
		accounts := []string{"17", "42"}
		together(t, 6, func(i int, locks *testcluster.Client) error {
			return Transfer(t.Context(), locks, accounts[i%2], accounts[1-i%2], transfers.work)
		})
		if transfers.all != 6 || transfers.most != 1 {
			t.Errorf("%d transfers, up to %d at a time", transfers.all, transfers.most)
		}
	})
}

func TestReserveInterruptsNoWorkInABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refused atomic.Int32
		together(t, 6, func(_ int, locks *testcluster.Client) error {
			err := Reserve(t.Context(), locks, func(ctx context.Context, _ int64) error {
				time.Sleep(1500 * time.Millisecond)
				return ctx.Err()
			})
			if !errors.Is(err, client.ErrLockHeld) {
				return err
			}
			refused.Add(1)
			return nil
		})
		if refused.Load() != 4 {
			t.Errorf("%d of 6 were refused, want 4", refused.Load())
		}
	})
}

func TestEncode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var encoders crowd
		together(t, 12, func(_ int, locks *testcluster.Client) error { return Encode(t.Context(), locks, encoders.work) })
		if encoders.most != 5 || encoders.all != 12 {
			t.Errorf("%d ran, %d at a time", encoders.all, encoders.most)
		}
	})
}

func TestMigrate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var migrations crowd
		pending := func(context.Context) (bool, error) { return true, nil }
		together(t, 3, func(_ int, locks *testcluster.Client) error {
			return Migrate(t.Context(), locks, pending, migrations.work)
		})
		if migrations.all != 3 || migrations.most != 1 {
			t.Errorf("%d instances have migrated, %d at a time", migrations.all, migrations.most)
		}
	})
}

func TestMigrateNeedsNoClusterIfNothingIsPending(t *testing.T) {
	for _, want := range []error{nil, errors.ErrUnsupported} {
		if err := Migrate(t.Context(), nil, func(context.Context) (bool, error) { return false, want }, nil); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestOwnerUnlocksAtAnotherInstanceAfterAStopOfAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.DeployWithArbiter(t, 1)
		want := func(want bool) func(bool, error) {
			return func(got bool, err error) {
				if t.Helper(); got != want || err != nil {
					t.Fatalf("got %v, %v; want %v", got, err, want)
				}
			}
		}
		locks := d.Instances()[0].Client()
		want(false)(Unlock(t.Context(), locks, "order", "web-1"))
		want(true)(TryLock(t.Context(), locks, "order", "web-1", 3*time.Minute))
		want(false)(TryLock(t.Context(), locks, "order", "web-1", 3*time.Minute))
		d.Stop(d.Instances()...)
		locks = d.Start("").Client()
		d.Settle()
		want(false)(Unlock(t.Context(), locks, "order", "web-2"))
		want(true)(Unlock(t.Context(), locks, "order", "web-1"))
		want(true)(TryLock(t.Context(), locks, "order", "web-2", 3*time.Minute))
	})
}

func TestExportAnswersSoonAndWorksLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		locks, other := cluster.Client(), cluster.Client()
		refused := func(within time.Duration) error {
			begun := time.Now()
			err := Export(t.Context(), other, "ada", func(context.Context, int64) error { return nil })
			if took := time.Since(begun); err == nil || took > within {
				t.Errorf("got %v after %v", err, took)
			}
			return err
		}
		err := Export(t.Context(), locks, "ada", func(ctx context.Context, _ int64) error {
			time.Sleep(time.Minute)
			if err := refused(100 * time.Millisecond); !errors.Is(err, client.ErrLockHeld) {
				t.Errorf("a busy lock gives %v", err)
			}
			return ctx.Err()
		})
		if err != nil {
			t.Error(err)
		}
		err = Export(t.Context(), locks, "ada", func(ctx context.Context, _ int64) error {
			cluster.Expire("shop/export/ada")
			<-ctx.Done()
			return ctx.Err()
		})
		if !errors.Is(err, client.ErrLockLost) {
			t.Errorf("a lost lock gives %v", err)
		}
		begun := time.Now()
		err = Export(t.Context(), other, "bob", func(context.Context, int64) error { other.Cut(); return nil })
		if err != nil || time.Since(begun) > 5100*time.Millisecond {
			t.Errorf("an outage during the export gives %v after %v", err, time.Since(begun))
		}
		if err := refused(2100 * time.Millisecond); errors.Is(err, client.ErrLockHeld) {
			t.Errorf("an outage gives %v", err)
		}
	})
}
