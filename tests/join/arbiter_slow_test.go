package join

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// fromEachPlace runs a test with the client of the leader, of a follower, of a non-member and of a remote program.
func fromEachPlace(t *testing.T, test func(*testing.T, *site, client.Client)) {
	for n, place := range []string{"leader", "follower", "non-member", "remote"} {
		t.Run(place, func(t *testing.T) {
			arbitrated(t, 4, func(t *testing.T, s *site) {
				voters, all := s.Settle(), s.Instances()
				spare := all[slices.IndexFunc(all, func(i *testcluster.Instance) bool { return !slices.Contains(voters, i) })]
				test(t, s, []client.Client{voters[0].Client(), voters[1].Client(), spare.Client(), s.remote}[n])
			})
		})
	}
}

// atRate begins so many calls a second, whether or not earlier ones have ended. It returns their durations, sorted.
func atRate(t *testing.T, perSecond int, lasts time.Duration, call func(n int) error) []time.Duration {
	took, failed := make([]time.Duration, perSecond*int(lasts.Seconds())), make([]error, perSecond*int(lasts.Seconds()))
	var calls sync.WaitGroup
	for n := range took {
		calls.Go(func() {
			begun := time.Now()
			failed[n] = call(n)
			took[n] = time.Since(begun)
		})
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	calls.Wait()
	if failed = slices.DeleteFunc(failed, func(err error) bool { return err == nil }); len(failed) > 0 {
		t.Errorf("%d of %d calls have failed: %v", len(failed), len(took), failed[len(failed)/2])
	}
	slices.Sort(took)
	return took
}

func sendMails(t *testing.T, c client.Client) func(int) error {
	return func(n int) error {
		_, err := client.Once(t.Context(), c, fmt.Sprint("mail/", n), time.Hour, doNothing)
		return err
	}
}

func TestOutageOfTheArbiterDelaysNoOtherLock(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	fromEachPlace(t, func(t *testing.T, s *site, c client.Client) {
		const outage = arbiterGrace / 2
		s.Arbiter().Down()
		time.AfterFunc(outage, s.Arbiter().Heal)
		var mails sync.WaitGroup
		defer mails.Wait()
		mails.Go(func() { atRate(t, testsize.Pick(25, 100), outage, sendMails(t, c)) })
		took := atRate(t, 10, outage, func(n int) error {
			lock := fmt.Sprint("cart/", n, []string{"", ":done"}[n%2]) // the name alone makes no record
			return client.Do(t.Context(), c, lock, doNothing)
		})
		if slowest := slices.Max(took); slowest > 100*time.Millisecond {
			t.Errorf("a free lock has taken %v", slowest)
		}
	})
}

func TestOnceOnASlowDatabaseTakesAFewStatements(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	fromEachPlace(t, func(t *testing.T, s *site, c client.Client) {
		s.Arbiter().Delay(time.Second)
		took := atRate(t, 10, testsize.Pick(20*time.Second, time.Minute), sendMails(t, c))
		median, slowest := took[len(took)/2], slices.Max(took)
		if t.Log(median, slowest); median > 5*time.Second || slowest > 15*time.Second {
			t.Errorf("the median is %v, and the slowest call has taken %v", median, slowest)
		}
	})
}

// One statement takes longer than an attempt waits.
func TestRecordIsWrittenAndRenewedOnAVerySlowDatabase(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	onBothStores(t, 1, func(t *testing.T, s *site) {
		s.Arbiter().Delay(2200 * time.Millisecond)
		begun := time.Now()
		s.runsOnce("once", time.Hour)
		record, err := s.remote.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "once:done"})
		check(t, err)
		renewal := &client.RenewRequest{LockID: record.LockID, ClientID: record.OwnerID, Version: record.Version, NewTTL: 5 * time.Hour}
		for _, err = s.remote.Renew(t.Context(), renewal); err != nil && time.Since(begun) < time.Minute; {
			_, err = s.remote.Renew(t.Context(), renewal)
		}
		if t.Log(time.Since(begun)); time.Since(begun) > 30*time.Second {
			t.Fatalf("both have taken %v: %v", time.Since(begun), err)
		}
		s.Arbiter().Heal()
		s.replaceAll(s.Kill)
		record, err = s.remote.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "once:done"})
		if check(t, err); time.Until(record.ExpiresAt) < 4*time.Hour {
			t.Errorf("the renewal is lost: %v are left", time.Until(record.ExpiresAt))
		}
	})
}

func TestJobsKeepUpOnASlowDatabase(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	arbitrated(t, 3, func(t *testing.T, s *site) {
		const jobs, minutes = 20, 3
		time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(80 * time.Second)))
		s.Arbiter().Delay(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), minutes*time.Minute)
		defer cancel()
		var runs atomic.Int64
		var all sync.WaitGroup
		for n := range jobs {
			all.Go(func() { // until ctx ends
				_ = schedule.Run(ctx, s.remote, fmt.Sprint("job/", n), "* * * * *", func(_ context.Context, due time.Time, _ int64) error {
					if runs.Add(1); time.Since(due) > 15*time.Second {
						t.Errorf("a run begins %v late", time.Since(due))
					}
					return nil
				})
			})
		}
		if all.Wait(); runs.Load() != jobs*minutes {
			t.Errorf("%d runs", runs.Load())
		}
	})
}
