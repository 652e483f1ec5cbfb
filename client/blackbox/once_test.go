package blackbox_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

const (
	period = 20 * time.Second
	counts = 18 * time.Second // how long a success suppresses further runs
)

func startOnce(t *testing.T, c client.RaftLockClient, opts ...client.HoldOption) *instance {
	return start(t, func(ctx context.Context, in *instance) (err error) {
		in.ran, err = client.Once(ctx, c, "job", period, in.work, append(opts, client.WithTTL(shortTTL))...)
		return err
	})
}

// reports waits for the end of Once, and checks its results. Without errors it wants nil.
func (in *instance) reports(ran bool, errs ...error) {
	in.t.Helper()
	err := in.returns()
	if in.ran != ran || len(errs) == 0 && err != nil {
		in.t.Fatalf("Once returns %v, %v; want %v, %v", in.ran, err, ran, errs)
	}
	is(in.t, "the error of Once", err, errs...)
}

// succeeds expects that Once runs the job, and lets it succeed.
func (in *instance) succeeds() {
	in.t.Helper()
	in.works().result <- nil
	in.reports(true)
}

// onRecord has the calls that record a success answered by call.
func onRecord(m *machine, call func(context.Context, *client.AcquireRequest) (*client.AcquireResult, error)) {
	m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
		if req.LockID == "job:done" {
			return call(ctx, req)
		}
		return m.RaftLockClient.Acquire(ctx, req)
	})
}

func TestOnceResults(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		c.RequireReleased()
		cl := c.Client()
		first := startOnce(t, cl)
		failing := first.works()
		until := time.Now().Add(counts).UTC().Format("2006-01-02T15:04:05.000Z")
		second := startOnce(t, cl, client.WithClientID("web-2"), client.WithMetadata(map[string]string{"k": "v"}))
		third := startOnce(t, cl)
		startOnce(t, cl, client.NoWait()).reports(false, client.ErrLockHeld)
		startOnce(t, cl, client.WithWait(time.Second)).reports(false, client.ErrTimeout)
		failing.result <- errWork
		first.reports(true, errWork)
		second.succeeds()
		third.reports(false)
		isFree(t, cl, "job")
		done := info(t, cl, "job:done")
		equal(t, "the record", fmt.Sprint(done.OwnerID, done.Metadata), "web-2map[k:v once_period:20s once_until:"+until+"]")

		take(t, cl, "job") // a job that is done needs no lock
		startOnce(t, cl, client.NoWait()).reports(false)
		force(t, cl, "job")
	})
}

func TestOnceOnlyReadsIfItsJobIsDone(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		startOnce(t, c.Client()).succeeds()
		entries := func() uint64 { return c.Node(c.Leader()).Metrics(t.Context()).Raft.CommitIndex }
		before := entries()
		startOnce(t, c.Client()).reports(false)
		equal(t, "the last entry", entries(), before)
	})
}

func TestOnceRunnerDies(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		dying := c.Client()
		first := startOnce(t, dying)
		term := first.works()
		second := startOnce(t, c.Client())
		dying.Cut()
		second.waits(shortTTL - time.Millisecond)
		second.succeeds()
		term.result <- errWork
		first.reports(true, errWork, client.ErrLockLost)
	})
}

func TestOnceCrashAfterSuccess(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		first := startOnce(t, m)
		term := first.works()
		second := startOnce(t, c.Client())
		m.cut()
		term.result <- nil
		second.succeeds() // the job runs twice
		first.reports(true, client.ErrLockLost, client.ErrOutcomeUnknown)
	})
}

func TestOnceLosesItsLock(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		for want, end := range map[error]func(*instance){
			client.ErrLockLost: func(*instance) { force(t, cl, "job") },
			context.Canceled:   func(in *instance) { in.cancel() },
		} {
			in := startOnce(t, cl)
			term := in.works()
			end(in)
			<-term.ctx.Done()
			term.result <- nil
			in.reports(true, want)
			_, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "job:done"})
			is(t, "the record", err, client.ErrLockNotFound)
		}
	})
}

// A program that is told to end right after a success still records it.
func TestOnceIsCancelledAfterItsSuccess(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		in := startOnce(t, m)
		term := in.works()
		onRecord(m, func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			in.cancel()
			return m.RaftLockClient.Acquire(ctx, req)
		})
		term.result <- nil
		in.reports(true)
		startOnce(t, c.Client()).reports(false)
	})
}

func TestOnceLongJob(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		for _, test := range []struct{ takes, left time.Duration }{{5 * time.Second, counts - 5*time.Second}, {2 * period, time.Second}} {
			in := startOnce(t, cl)
			term := in.works()
			time.Sleep(test.takes)
			term.result <- nil
			in.reports(true)
			equal(t, "what is left of the period", time.Until(info(t, cl, "job:done").ExpiresAt), test.left)
			time.Sleep(test.left - 10*time.Millisecond)
			startOnce(t, cl).reports(false)
			time.Sleep(10 * time.Millisecond)
		}
	})
}

// The record has expired when the waiter looks again. Its token tells of the success.
func TestOnceWaiterThatLooksLate(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		first := startOnce(t, c.Client())
		term := first.works()
		slow := newMachine(c.Client())
		slow.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			time.Sleep(period + 2*time.Second)
			return slow.RaftLockClient.Acquire(ctx, req)
		})
		second := startOnce(t, slow)
		term.result <- nil
		first.reports(true)
		second.reports(false)
	})
}

// Three hosts start a short job every 24 s, each a little later, by clocks that differ.
func TestOnceSkewedHosts(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		hosts := []*testcluster.Client{c.Client(), c.Client(), c.Client()}
		hosts[0].SkewRate(-5000)
		hosts[2].SkewRate(5000)
		for night := range 4 {
			for i := range hosts {
				in := startOnce(t, hosts[(night+i)%3])
				if i == 0 {
					in.succeeds()
				} else {
					in.reports(false)
				}
				time.Sleep(time.Second)
			}
			time.Sleep(period + time.Second)
		}
	})
}

func TestOnceAfterDowntime(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		startOnce(t, cl).succeeds()
		c.Crash(0)
		time.Sleep(period)
		c.Restart(0)
		old := info(t, cl, "job:done")
		if old.OwnerID == "" {
			t.Fatal("the TTL has run while the cluster was down")
		}
		first := startOnce(t, cl)
		term := first.works()
		second := startOnce(t, cl)
		term.result <- nil
		first.reports(true)
		second.reports(false)
		startOnce(t, cl).reports(false)
		equal(t, "what is left of the period", time.Until(info(t, cl, "job:done").ExpiresAt), counts)
	})
}

func TestOnceUnknownOutcome(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		for _, applied := range []bool{false, true} {
			m := newMachine(c.Client())
			back := time.Now().Add(3 * shortTTL)
			onRecord(m, func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				if time.Now().After(back) {
					return m.RaftLockClient.Acquire(ctx, req)
				}
				if applied {
					_, _ = m.RaftLockClient.Acquire(ctx, req)
				}
				return nil, unknown(errors.New("broken pipe"))
			})
			first := startOnce(t, m)
			term := first.works()
			second := startOnce(t, c.Client())
			term.result <- nil
			first.reports(true)
			second.reports(false)
			force(t, c.Client(), "job:done")
		}
	})
}

func TestOnceWithTheLimitsOfItsCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl := testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{MinTTL: shortTTL, Locks: 2})).Client()
		in := startOnce(t, cl)
		term := in.works()
		time.Sleep(period)
		term.result <- nil
		in.reports(true)
		equal(t, "the TTL of the record", time.Until(info(t, cl, "job:done").ExpiresAt), shortTTL)

		ran, err := client.Once(t.Context(), cl, "due job", time.Second, never(t))
		is(t, "a period below the shortest TTL", err, client.ErrInvalidTTL)
		equal(t, "whether it ran", ran, false)
	})
}

// The record outlasts the period here, but its date does not.
func TestOncePeriodEndsBeforeTheShortestTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rest = shortTTL / 2
		cl := testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{MinTTL: shortTTL})).Client()
		in := startOnce(t, cl)
		term := in.works()
		waiter := startOnce(t, cl)
		time.Sleep(counts - rest)
		term.result <- nil
		in.reports(true)
		waiter.reports(false)
		time.Sleep(rest - 10*time.Millisecond)
		startOnce(t, cl).reports(false)
		time.Sleep(10 * time.Millisecond)
		startOnce(t, cl).succeeds()
	})
}

// The renewal of another's record needs the shortest TTL, too, if less is left of the period.
func TestOnceRenewsALateRecordForTheShortestTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl := testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{MinTTL: shortTTL})).Client()
		in := startOnce(t, cl)
		term := in.works()
		time.Sleep(counts - shortTTL/2)
		if _, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "job:done", ClientID: "earlier", TTL: period}); err != nil {
			t.Fatal(err)
		}
		term.result <- nil
		in.reports(true)
	})
}

func TestOnceThatCannotRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl := testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{Locks: 1})).Client()
		in := startOnce(t, cl)
		in.works().result <- nil
		err := in.returns()
		is(t, "in a full table", err, client.ErrRateLimit)
		if !in.ran || !strings.Contains(fmt.Sprint(err), `job "job" succeeded, but`) {
			t.Errorf("Once returns %v, %v", in.ran, err)
		}
	})
}

func TestOnceWaitsWithoutALeader(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		c.Crash(0)
		startOnce(t, cl).reports(false, client.ErrUnavailable)
		begun := time.Now()
		startOnce(t, cl, client.WithWait(time.Second)).reports(false, client.ErrTimeout)
		equal(t, "the time that it took", time.Since(begun), time.Second)
		in := startOnce(t, cl, client.WithWait(time.Minute))
		in.waits(30 * time.Second)
		c.Restart(0)
		in.succeeds()
	})
}

func TestOnceAgain(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		equal(t, "Do", client.Do(t.Context(), cl, "job", func(context.Context, int64) error { return nil }), nil)
		startOnce(t, cl).succeeds() // Do has recorded nothing
		equal(t, "Do of a job that is done", client.Do(t.Context(), cl, "job", func(context.Context, int64) error { return errWork }), errWork)
		startOnce(t, cl).reports(false)
		force(t, cl, "job:done")
		startOnce(t, cl).succeeds()
	})
}

func TestOnceRefuses(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		full := map[string]string{}
		for i := range 32 {
			full[fmt.Sprint(i)] = ""
		}
		refuses := func(what, name string, period time.Duration, fn func(context.Context, int64) error, opts ...client.HoldOption) {
			ran, err := client.Once(t.Context(), c.Client(), name, period, fn, opts...)
			is(t, what, err, client.ErrInvalidArgument)
			equal(t, what+": whether it ran", ran, false)
		}
		refuses("a short period", "job", time.Second-1, never(t))
		refuses("no function", "job", period, nil)
		refuses("no name", "", period, never(t))
		refuses("a name without room for :done", strings.Repeat("x", 252), period, never(t))
		refuses("metadata without room for the date", "job", period, never(t), client.WithMetadata(full))
		refuses("its own record among the locks", "job", period, never(t), client.And("other", "job:done"))
	})
}

// secondLookHangs is a client that answers only its first GetLockInfo.
type secondLookHangs struct {
	client.RaftLockClient
	looks int
}

func (c *secondLookHangs) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	if c.looks++; c.looks == 1 {
		return c.RaftLockClient.GetLockInfo(ctx, req)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // the default RequestTimeout
	defer cancel()
	<-ctx.Done()
	return nil, client.ErrTimeout
}

func TestOnceBoundsItsSecondLook(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := &secondLookHangs{RaftLockClient: c.Client()}
		begun := time.Now()
		ran, err := client.Once(t.Context(), cl, "job", period, func(context.Context, int64) error { return nil }, client.WithWait(2*time.Second))
		equal(t, "ran", ran, false)
		is(t, "the error", err, client.ErrTimeout)
		equal(t, "the time it took", time.Since(begun), 2*time.Second)
		isFree(t, c.Client(), "job")
	})
}

// eraseHangs is a client that does not answer the release of a job's record.
type eraseHangs struct{ client.RaftLockClient }

func (c eraseHangs) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if req.LockID != "job:done" {
		return c.RaftLockClient.Release(ctx, req)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // the default RequestTimeout
	defer cancel()
	return lostRelease(ctx, req)
}

func TestOnceBoundsTheReleaseOfAnOldRecord(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		old := &client.AcquireRequest{LockID: "job:done", ClientID: "earlier", Metadata: map[string]string{"once_until": "1999-01-01T00:00:00Z"}}
		must[*client.AcquireResult](t)(c.Client().Acquire(t.Context(), old))
		begun := time.Now()
		_, err := client.Once(t.Context(), eraseHangs{c.Client()}, "job", period, never(t), client.WithWait(2*time.Second))
		is(t, "the error", err, context.DeadlineExceeded)
		equal(t, "the time it took", time.Since(begun), 2*time.Second)
	})
}

// An earlier run has given its record up, but the cluster gets it during this run. Nobody has
// heard of that grant, so it ends after 2 s.
func TestOnceMeetsARecordThatNobodyHeardOf(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		in := startOnce(t, cl)
		run := in.works()
		synctest.Wait() // an entry of this instant would keep the record from being proposed
		c.DelayDisk(0, 50*time.Millisecond, 0)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := c.Node(0).Client().Acquire(ctx, &client.AcquireRequest{LockID: "job:done", ClientID: "earlier", TTL: period})
		is(t, "the earlier record", err, client.ErrOutcomeUnknown)
		time.Sleep(500 * time.Millisecond)
		equal(t, "who has the record", info(t, cl, "job:done").OwnerID, "earlier")
		run.result <- nil
		in.reports(true)
		time.Sleep(period / 2)
		startOnce(t, cl).reports(false)
	})
}

// The cluster stops answering right after the grant. With the short TTL, the lock expires meanwhile.
func TestOnceThatDoesNotRunEndsInTime(t *testing.T) {
	for _, ttl := range []time.Duration{time.Minute, time.Second} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			late := &lateOnce{RaftLockClient: &secondLookHangs{RaftLockClient: c.Client()}}
			m := newMachine(late)
			late.then = m.cut
			begun := time.Now()
			_, err := client.Once(t.Context(), m, "job", period, never(t), client.WithWait(2*time.Second), client.WithTTL(ttl))
			is(t, "the error", err, client.ErrTimeout)
			equal(t, "the time it took", time.Since(begun), 2500*time.Millisecond)
			m.mendAndDrain()
		})
	}
}

// lateRecord is the record of an earlier run, with a quarter of its period left.
func lateRecord() *client.AcquireRequest {
	date := map[string]string{"once_until": time.Now().Add(period / 4).Format(time.RFC3339)}
	return &client.AcquireRequest{LockID: "job:done", ClientID: "earlier", TTL: period / 4, Metadata: date}
}

// The record of an earlier run arrives during this run. Its date would end the period too early.
func TestOnceMeetsARecordWithAnEarlierDate(t *testing.T) {
	for _, id := range []string{"earlier", "another"} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			cl := c.Client()
			in := startOnce(t, cl, client.WithClientID(id))
			run := in.works()
			must[*client.AcquireResult](t)(cl.Acquire(t.Context(), lateRecord()))
			run.result <- nil
			in.reports(true)
			time.Sleep(period / 2)
			startOnce(t, cl).reports(false)
		})
	}
}

// Each attempt of an earlier run can arrive late, also while this run replaces the first.
func TestOnceMeetsALateRecordTwice(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		m, attempts := newMachine(cl), 2
		late := lateRecord()
		onRecord(m, func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if attempts--; attempts >= 0 {
				_, _ = cl.Acquire(ctx, late)
			}
			return cl.Acquire(ctx, req)
		})
		startOnce(t, m).succeeds()
		time.Sleep(period / 2)
		startOnce(t, cl).reports(false)
	})
}

// After the loss of its lock, Once leaves a late record alone. So its success is not recorded.
func TestOnceMeetsALateRecordAfterALoss(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		m := newMachine(cl)
		late := lateRecord()
		onRecord(m, func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			_, _ = cl.Acquire(ctx, late)
			force(t, cl, "job")
			time.Sleep(shortTTL / 2) // a renewal is refused
			return cl.Acquire(ctx, req)
		})
		in := startOnce(t, m)
		in.works().result <- nil
		in.reports(true, client.ErrLockLost)
		equal(t, "who has the record", info(t, cl, "job:done").OwnerID, "earlier")
	})
}

// The record that Once wants to renew ends. Another attempt arrives, and nobody hears of its grant.
func TestOnceMeetsAnotherRecordAfterARefusedRenewal(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		m, replaced := newMachine(cl), false
		in := startOnce(t, m)
		run := in.works()
		synctest.Wait() // an entry of this instant would keep the record from being proposed
		c.DelayDisk(0, 20*time.Millisecond, 0)
		date := map[string]string{"once_until": time.Now().Add(period).Format(time.RFC3339)}
		recordUnheard := func() {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer cancel()
			_, err := c.Node(0).Client().Acquire(ctx, &client.AcquireRequest{LockID: "job:done", ClientID: "other", TTL: period, Metadata: date})
			is(t, "the other record", err, client.ErrOutcomeUnknown)
			time.Sleep(100 * time.Millisecond)
		}
		recordUnheard()
		time.Sleep(1500 * time.Millisecond)
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			if req.LockID == "job:done" && !replaced {
				replaced = true
				time.Sleep(600 * time.Millisecond) // the first record ends
				recordUnheard()
			}
			return cl.Renew(ctx, req)
		})
		run.result <- nil
		in.reports(true)
		time.Sleep(period / 4)
		startOnce(t, cl).reports(false)
	})
}

// An outage begins at the grant, and costs the lock before Once has looked at the record again.
// Without a leader the TTL is paused, so Once must also release that grant.
func TestOnceWithWaitOutlastsALossBeforeItsJob(t *testing.T) {
	for within, want := range map[time.Duration]error{50 * time.Second: nil, 40 * time.Second: client.ErrTimeout} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 3)
			late := &lateOnce{RaftLockClient: c.Client(), then: func() {
				c.Partition()
				time.AfterFunc(42*time.Second, c.Heal)
			}}
			begun := time.Now()
			ran, err := client.Once(t.Context(), late, "job", time.Hour, workFor(0), client.WithTTL(20*time.Second), client.WithWait(within))
			if took := time.Since(begun); ran != (want == nil) || !errors.Is(err, want) || took > within {
				t.Errorf("with a wait of %v: %v, %v after %v", within, ran, err, took)
			}
		})
	}
}

// The time that it takes to replace a late record must not be added to the period.
func TestOnceThatReplacesARecordSlowlyKeepsItsPeriod(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		m := newMachine(cl)
		m.onRelease(func(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
			res, err := cl.Release(ctx, req)
			if req.LockID == "job:done" {
				time.Sleep(4 * time.Second)
			}
			return res, err
		})
		in := startOnce(t, m)
		run, begun := in.works(), time.Now()
		must[*client.AcquireResult](t)(cl.Acquire(t.Context(), lateRecord()))
		run.result <- nil
		in.reports(true)
		time.Sleep(time.Until(begun.Add(period + time.Second)))
		ran, err := client.Once(t.Context(), cl, "job", period, workFor(0))
		equal(t, "the error", err, nil)
		equal(t, "whether the job runs after its period", ran, true)
	})
}

// Each answer about the record is late, but comes. The first attempts are too short for that.
func TestOnceRecordsAlthoughAnswersAreLate(t *testing.T) {
	for delay, replaces := range map[time.Duration]bool{6 * time.Second: false, 3 * time.Second: true} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			cl := c.Client()
			m := newMachine(cl)
			late := func(ctx context.Context, err error) error {
				select {
				case <-time.After(delay):
					return err
				case <-ctx.Done():
					return unknown(ctx.Err())
				}
			}
			onRecord(m, func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				res, err := cl.Acquire(ctx, req)
				return res, late(ctx, err)
			})
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				res, err := cl.Renew(ctx, req)
				return res, late(ctx, err)
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := client.Once(ctx, m, "job", time.Hour, func(context.Context, int64) error {
				if replaces {
					must[*client.AcquireResult](t)(cl.Acquire(ctx, lateRecord()))
				}
				return nil
			}, client.WithTTL(5*time.Minute), client.WithClientID("me"))
			equal(t, "the error", err, nil)
			equal(t, "who has the record", info(t, cl, "job:done").OwnerID, "me")
		})
	}
}

// Later attempts to record get more time, but not after the end of the context.
func TestOnceThatRecordsInVainEndsWithItsContext(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		onRecord(m, func(ctx context.Context, _ *client.AcquireRequest) (*client.AcquireResult, error) {
			<-ctx.Done()
			return nil, unknown(ctx.Err())
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		begun := time.Now()
		_, err := client.Once(ctx, m, "job", time.Hour, workFor(0))
		is(t, "the error", err, context.DeadlineExceeded)
		if took := time.Since(begun); took > time.Minute+5*time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

// An outdated record ends just before its release, and a late one takes its place. The refusal
// of that release says nothing about identities.
func TestOnceMeetsAnotherRecordAfterARefusedRelease(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		old := &client.AcquireRequest{LockID: "job:done", ClientID: "earlier", TTL: time.Second, Metadata: map[string]string{"once_until": "1999-01-01T00:00:00Z"}}
		must[*client.AcquireResult](t)(cl.Acquire(t.Context(), old))
		m := newMachine(cl)
		m.onRelease(func(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
			if req.LockID == "job:done" {
				time.Sleep(2 * time.Second) // the outdated record ends
				must[*client.AcquireResult](t)(cl.Acquire(ctx, lateRecord()))
			}
			return cl.Release(ctx, req)
		})
		_, err := client.Once(t.Context(), m, "job", period, never(t))
		equal(t, "the error", err, nil)
	})
}

// The lock expires while Once reads the record. Nobody has cancelled, so the error must not
// look like a shutdown.
func TestOnceThatLosesItsLockBeforeTheJobIsNotCancelled(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cut := c.Client()
		m := newMachine(cut)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			defer cut.Cut()
			return cut.Acquire(ctx, req)
		})
		ran, err := client.Once(t.Context(), m, "job", time.Hour, workFor(0), client.WithTTL(time.Second))
		cut.Mend()
		equal(t, "ran", ran, false)
		is(t, "the error", err, client.ErrLockLost)
		equal(t, "cancelled", errors.Is(err, context.Canceled), false)
	})
}

// The same while Once waits for the answer to its record.
func TestOnceThatLosesItsLockWhileItRecordsIsNotCancelled(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		onRecord(m, func(ctx context.Context, _ *client.AcquireRequest) (*client.AcquireResult, error) {
			m.cut()
			<-ctx.Done()
			return nil, unknown(ctx.Err())
		})
		ran, err := client.Once(t.Context(), m, "job", time.Hour, workFor(0))
		m.mend()
		equal(t, "ran", ran, true)
		is(t, "the error", err, client.ErrLockLost, client.ErrOutcomeUnknown)
		equal(t, "cancelled", errors.Is(err, context.Canceled), false)
	})
}

// The same if the attempt to record runs into the timeout of Once.
func TestOnceThatLosesItsLockWhileItRecordsHasNoDeadline(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		onRecord(m, func(ctx context.Context, _ *client.AcquireRequest) (*client.AcquireResult, error) {
			m.cut()
			<-ctx.Done() // the timeout and a cancel come at the same instant
			return nil, unknown(context.DeadlineExceeded)
		})
		_, err := client.Once(t.Context(), m, "job", time.Hour, workFor(0), client.WithTTL(3*time.Second))
		is(t, "the error", err, client.ErrLockLost, client.ErrOutcomeUnknown)
		isNot(t, "the error", err, context.DeadlineExceeded, context.Canceled)
	})
}

func TestOnceNamesItsShortestPeriod(t *testing.T) {
	for least, want := range map[time.Duration]string{100 * time.Millisecond: "within 1s and", shortTTL: "within 3s and"} {
		synctest.Test(t, func(t *testing.T) {
			cl := testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{MinTTL: least})).Client()
			_, err := client.Once(t.Context(), cl, "job", 10000*time.Hour, never(t))
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}

// machineOvertakenBy returns a machine whose first Acquire arrives just after the late one.
func machineOvertakenBy(late *client.AcquireRequest, cl client.RaftLockClient) *machine {
	m := newMachine(cl)
	m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
		m.onAcquire(nil)
		_, _ = cl.Acquire(ctx, late)
		return cl.Acquire(ctx, req)
	})
	return m
}

// The record of an earlier run arrives between the two looks. Its period was over before this call began.
func TestOnceRunsDespiteARecordThatComesAPeriodLate(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl, late := c.Client(), lateRecord()
		time.Sleep(period)
		m := machineOvertakenBy(late, cl)
		ran, err := client.Once(t.Context(), m, "job", period, func(context.Context, int64) error { return nil })
		succeeds(t, err)
		equal(t, "whether the job ran", ran, true)
	})
}

// Once has read the date of a late record. Whatever becomes of the release, that record is no success.
func TestOnceRunsWhateverBecomesOfTheReleaseOfALateRecord(t *testing.T) {
	for _, fault := range []string{"its answer is lost", "the record ends first", "another late record comes first"} {
		t.Run(fault, func(t *testing.T) {
			bubble(t, func(t *testing.T, c *testcluster.Cluster) {
				cl, late := c.Client(), lateRecord()
				time.Sleep(period)
				m := machineOvertakenBy(late, cl)
				m.onRelease(func(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
					m.onRelease(nil)
					if fault == "its answer is lost" {
						cl.DropAnswers()
						defer cl.Mend()
						return cl.Release(ctx, req)
					}
					time.Sleep(late.TTL + time.Second)
					if fault == "another late record comes first" {
						_, _ = cl.Acquire(ctx, late)
					}
					return cl.Release(ctx, req)
				})
				ran, err := client.Once(t.Context(), m, "job", period, func(context.Context, int64) error { return nil }, client.WithWait(time.Minute))
				succeeds(t, err)
				equal(t, "whether the job ran", ran, true)
			})
		})
	}
}

func TestOnceDrainsOnlyAtAShutdown(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		held, err := client.Hold(t.Context(), c.Client(), "outer")
		if err != nil {
			t.Fatal(err)
		}
		cancelled, cancel := context.WithCancel(t.Context())
		limited, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		for i, test := range []struct {
			ctx  context.Context
			end  func()
			gets time.Duration
		}{
			{limited, func() {}, time.Minute},
			{cancelled, cancel, 20 * time.Second},
			{held.Context(), func() { _ = held.Release(t.Context()) }, 0},
		} {
			begun := time.Now()
			ran, err := client.Once(test.ctx, c.Client(), "job", time.Hour, func(ctx context.Context, _ int64) error {
				test.end()
				<-ctx.Done()
				return nil
			})
			if took := time.Since(begun); !ran || err == nil || (took-test.gets).Abs() > time.Second {
				t.Errorf("case %d: Once returns %t, %v after %v, want an error after %v", i, ran, err, took, test.gets)
			}
		}
	})
}

// Three timers fire 4 to 8 % of the period late at every second tick. At every third tick, the first run fails after a third of it.
func TestOnceRunsAtEachTickOfItsPeriod(t *testing.T) {
	for _, period := range []time.Duration{time.Second, time.Minute, time.Hour} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			var attempts, successes [6]int
			var timers sync.WaitGroup
			epoch := time.Now()
			for i := range 3 {
				locks := c.Client()
				timers.Go(func() {
					for tick := range successes {
						late := period / 50 * time.Duration((2+i)*((tick+1)%2))
						time.Sleep(time.Until(epoch.Add(period*time.Duration(tick) + late)))
						_, _ = client.Once(t.Context(), locks, "job", period, func(context.Context, int64) error {
							if attempts[tick]++; tick%3 == 1 && attempts[tick] == 1 {
								time.Sleep(period / 3)
								return errWork
							}
							successes[tick]++
							return nil
						})
					}
				})
			}
			timers.Wait()
			equal(t, fmt.Sprint("the successes of each tick of ", period), successes, [6]int{1, 1, 1, 1, 1, 1})
		})
	}
}
