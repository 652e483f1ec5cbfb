package schedule

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// spy calls before ahead of each write. With an identity, it owns locks as under a policy.
type spy struct {
	*testcluster.Client
	identity string
	before   func(request any)
}

func (s spy) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	own := *req
	own.ClientID += s.identity
	s.before(&own)
	return s.Client.Acquire(ctx, &own)
}

func (s spy) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	own := *req
	own.ClientID += s.identity
	return s.Client.Renew(ctx, &own)
}

func (s spy) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	own := *req
	own.ClientID += s.identity
	s.before(&own)
	return s.Client.Release(ctx, &own)
}

// A run has eight writes: claim, release the old record, lock, start, release the claim, success, release the start, unlock.
func TestCrashAtEachWrite(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	const registration, success = 3, 6
	for write := int32(1); write <= 8; write++ {
		for _, applied := range []bool{false, true} {
			inCluster(t, func(f *fixture) {
				f.Logf("write %d, applied %v", write, applied)
				c := f.Client()
				var writes atomic.Int32
				stop := f.start(spy{Client: c, before: func(any) {
					if n := writes.Add(1) - registration; n == write && applied {
						c.DropAnswers()
					} else if n >= write {
						c.Cut()
					}
				}}, "@hourly", nil)
				sleepTo(61 * time.Minute)
				stop()
				_ = c.Close()
				want := "01:00 02:00"
				if f.dueTimes("15") != "" && (write < success || write == success && !applied) {
					want = "01:00 " + want
				}
				f.start(f.Client(), "@hourly", nil)
				f.wantRuns(121*time.Minute, want)
				if n := len(f.records("report")); n != 1 {
					f.Errorf("%d records are left", n)
				}
			})
		}
	}
}

func TestLateRecordsUndoNothing(t *testing.T) {
	inCluster(t, func(f *fixture) {
		var sent []*client.AcquireRequest
		stop := f.start(spy{Client: f.Client(), before: func(request any) {
			if req, ok := request.(*client.AcquireRequest); ok && req.ClientID == recordOwner {
				sent = append(sent, req)
			}
		}}, "@hourly", nil)
		sleepTo(150 * time.Minute)
		stop()
		for _, req := range sent {
			if _, err := f.Client().Acquire(f.Context(), req); err != nil {
				f.Fatal(err)
			}
		}
		f.start(f.Client(), "@hourly", nil, WithCatchUp(All))
		f.wantRuns(181*time.Minute, "01:00 02:00 03:00")
	})
}

// An instance that has not noticed the loss of its lock can read its successor's record, and then save its own result.
func TestLateWriterKeepsANewerRecord(t *testing.T) {
	inCluster(t, func(f *fixture) {
		newer := jobrecord.Record{Due: epoch.Add(time.Hour), State: jobrecord.Done, Revision: 5}
		late := jobrecord.Record{Due: epoch, State: jobrecord.Done, Revision: 2}
		s := store{client: f.Client(), job: "report", ttl: recordTTL}
		for _, r := range []jobrecord.Record{newer, late} {
			if err := s.save(f.Context(), jobrecord.NewLock("report"), r); err != nil {
				f.Fatal(err)
			}
			if got, err := s.load(f.Context()); err != nil || got.Revision != newer.Revision {
				f.Errorf("record %+v, error %v", got, err)
			}
		}
	})
}

var shortTTLs = testcluster.WithLimits(raftlock.Limits{MaxTTL: 10 * time.Minute})

func TestRecordOfAnotherIdentityIsCopied(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	inCluster(t, func(f *fixture) {
		for _, identity := range []string{"a", "b"} {
			stop := f.start(spy{f.Client(), identity, func(any) {}}, "@hourly", nil)
			time.Sleep(29 * time.Minute)
			stop()
		}
		sleepTo(61 * time.Minute)
		f.start(f.Client(), "@hourly", nil)
		f.start(spy{f.Client(), "c", func(any) {}}, "@hourly", nil)
		f.wantRuns(121*time.Minute, "01:00 02:00")
	}, shortTTLs)
}

func TestRecordIsRenewedDuringARun(t *testing.T) {
	t.Parallel()
	inCluster(t, func(f *fixture) {
		stop := f.start(f.Client(), "@hourly", lasting(day), WithLock(client.WithTTL(10*time.Minute)))
		sleepTo(80 * time.Minute)
		stop()
		f.start(f.Client(), "@hourly", nil)
		f.wantRuns(81*time.Minute, "01:00 01:00")
	}, shortTTLs)
}

// The instance is down at the due time, so only the record can tell of it.
func catchesUpAfter(t *testing.T, expression string, due time.Duration) {
	inCluster(t, func(f *fixture) {
		stop := f.start(f.Client(), expression, nil)
		sleepTo(due - day)
		stop()
		sleepTo(due + 2*day)
		f.start(f.Client(), expression, nil)
		f.wantRuns(due+3*day, "00:00")
	})
}

func TestMonthlyJob(t *testing.T) {
	testsize.FullOnly(t)
	catchesUpAfter(t, "@monthly", 31*day)
}

func TestLongYearlyJob(t *testing.T) {
	testsize.LongOnly(t)
	if testsize.Race {
		t.Skip("TestMonthlyJob shows the race detector the same code")
	}
	catchesUpAfter(t, "@yearly", 366*day)
}

func TestAbandonedJobCountsAsNew(t *testing.T) {
	for absence, want := range map[time.Duration]string{30 * day: "00:00", 31 * day: ""} {
		inCluster(t, func(f *fixture) {
			stop := f.start(f.Client(), "@daily", nil)
			sleepTo(time.Hour)
			stop()
			time.Sleep(absence)
			f.start(f.Client(), "@daily", nil)
			f.wantRuns(absence+2*time.Hour, want)
		})
	}
}

func TestForcedRecordSkipsNoRun(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.start(f.Client(), "@hourly", nil)
		sleepTo(90 * time.Minute)
		r := f.records("report")[0]
		if _, err := f.Client().Release(f.Context(), &client.ReleaseRequest{LockID: r.LockID, ClientID: r.OwnerID, Version: r.Version, Force: true}); err != nil {
			f.Fatal(err)
		}
		f.wantRuns(121*time.Minute, "01:00 02:00")
	})
}

func TestLocksWithFittingNamesDoNotTouchAJob(t *testing.T) {
	inCluster(t, func(f *fixture) {
		locks, done := f.Client(), func(context.Context, int64) error { return nil }
		once := func(name string, opts ...client.HoldOption) bool {
			ran, err := client.Once(f.Context(), locks, name, day, done, opts...)
			f.must(err)
			return ran
		}
		once("report:job:0123456789abcdef", client.WithMetadata(map[string]string{"state": "Ohio"}))
		once("report:job-pause-0123456789", client.WithClientID(recordOwner))
		// This belongs to another job, but has as many characters as a control of ours.
		pause := jobrecord.NewControl(jobrecord.Pause, 0, epoch)
		pause.Paused = true
		_, err := (&store{client: locks, ttl: day}).write(f.Context(), "report:jobxx:job-pause-😀😀ab:done", pause.Metadata())
		f.must(err)

		stop := f.start(f.Client(), "@hourly", nil)
		f.wantRuns(150*time.Minute, "01:00 02:00")
		stop()
		f.must(Delete(f.Context(), locks, "report"))
		if once("report:job:0123456789abcdef") {
			f.Error("Delete has removed the record of Once")
		}
	})
}

func TestDamagedRecordStopsItsJob(t *testing.T) {
	inCluster(t, func(f *fixture) {
		s := &store{client: f.Client(), job: "report", ttl: day}
		_, err := s.write(f.Context(), jobrecord.NewLock("report"), map[string]string{"state": "lost"})
		f.must(err)
		if err := s.read(f.Context()); err == nil || errors.Is(err, errNoRecord) {
			f.Errorf("the job counts as new, or as sound: %v", err)
		}
	})
}
