package lockrun

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/internal/call/failure"
)

// The hold expires while Once tries to record. The error of Once has the warning's sentence, too.
func TestOnceWarnsOnceOfAMissingRecord(t *testing.T) {
	var log strings.Builder
	o := &Once{Lock: Lock{name: "job", log: &log}}
	unrecorded := &failure.Unrecorded{Job: o.name, Err: client.ErrLockLost}
	if err := o.succeeded(newWitness(nil, time.Second), supervise.Result{}, unrecorded); err != nil || strings.Count(log.String(), "may run again") != 1 {
		t.Errorf("%v: %s", err, &log)
	}
}

func TestOnceOffersACommandThatQuotesTheJob(t *testing.T) {
	var log strings.Builder
	o := &Once{Lock: Lock{name: "nightly report", log: &log}}
	if o.warnOfOtherPeriod("24h"); !strings.Contains(log.String(), "run: raftlock release 'nightly report:done' --force") {
		t.Error(&log)
	}
}

// once gets its lock just before --wait ends, and finds the job done. Once does not wait for
// a slow release then, and the exit must not cut that off.
func TestJobThatIsDoneAtTheTimeoutFreesItsLock(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		o, cmd := &Once{Lock{name: "a", ttl: time.Hour, wait: time.Minute}, time.Hour}, &cobra.Command{}
		cmd.SetContext(t.Context())
		locks := &doneElsewhere{}
		if err := o.runJob(&invocation{cmd: cmd, witness: newWitness(locks, o.ttl, o.names()...)}); err != nil {
			t.Error(err)
		}
		if !locks.released.Load() {
			t.Error("raftlock exits, and the lock is held")
		}
		time.Sleep(time.Minute) // for the hold's own release
	})
}

// doneElsewhere is a client whose job is done at the end of a wait. A release takes an election.
type doneElsewhere struct {
	halfSet
	done bool
}

func (d *doneElsewhere) GetLockInfo(context.Context, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	if !d.done {
		return nil, client.ErrLockNotFound
	}
	return &client.LockInfo{OwnerID: "other", Version: 6}, nil
}

func (d *doneElsewhere) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	<-time.After(req.WaitTimeout)
	d.done = true
	return d.halfSet.Acquire(ctx, req)
}

func (d *doneElsewhere) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	<-time.After(2 * time.Second)
	return d.halfSet.Release(ctx, req)
}

// A signal has come when the command of once ends, and there is a short outage.
func TestSignalledJobOutlastsAShortOutage(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		o, locks := &Once{Lock{name: "a", ttl: time.Hour, log: &log}, time.Hour}, &restarting{back: time.Now().Add(time.Second)}
		ctx, cancel := context.WithCancel(t.Context())
		turns := make(chan *jobRun)
		go func() {
			turn := <-turns
			cancel()
			turn.result <- errNotDone
		}()
		err := o.call(ctx, newWitness(locks, o.ttl, o.name), turns)
		if !locks.released.Load() || log.Len() > 0 {
			t.Errorf("released: %v, error: %v, log: %q", locks.released.Load(), err, &log)
		}
		time.Sleep(time.Minute) // for the hold's own release
	})
}

// The first release of once fails slowly. Its repeats get only the rest of the time.
func TestSlowlyFailingReleaseCountsForTheExitOfOnce(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		o, begun := &Once{Lock{name: "a", ttl: time.Hour, log: &log}, time.Hour}, time.Now()
		turns := make(chan *jobRun)
		go func() { (<-turns).result <- errNotDone }()
		_ = o.call(t.Context(), newWitness(&failingSlowly{restarting{back: begun.Add(time.Minute)}}, o.ttl, o.name), turns)
		if took := time.Since(begun); took > o.releaseTime() || !strings.Contains(log.String(), "could not be released") {
			t.Errorf("exit after %v, log: %q", took, &log)
		}
		time.Sleep(2 * time.Minute) // for the hold's own release
	})
}

// failingSlowly is a restarting whose releases take 4 s.
type failingSlowly struct{ restarting }

func (f *failingSlowly) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	<-time.After(4 * time.Second)
	return f.restarting.Release(ctx, req)
}

// Only the cluster's word that another client holds the lock ends the wait, and only after the period.
func TestPeriodDoesNotEndTheWaitInAnOutage(t *testing.T) {
	for outage, want := range map[time.Duration]time.Duration{0: time.Minute, time.Hour: time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			o, begun, gaveUp := &Once{Lock{name: "a", clientID: "me"}, time.Minute}, time.Now(), make(chan struct{})
			overdue := o.watchPeriod(t.Context(), newWitness(&heldAfterOutage{back: begun.Add(outage)}, time.Minute, "a"), begun.Add(o.every), func() { close(gaveUp) })
			<-gaveUp
			if err := overdue(); time.Since(begun) != want || !strings.Contains(fmt.Sprint(err), "held by other") {
				t.Errorf("after an outage of %v, it gives up at %v: %v", outage, time.Since(begun), err)
			}
		})
	}
}

// All calls of a crontab may have the same --client-id.
func TestPeriodEndsTheWaitBehindTheSameClientID(t *testing.T) {
	for _, isOwnGrant := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			o := &Once{Lock{name: "a", clientID: "other", givenID: true}, time.Minute}
			w := newWitness(&heldAfterOutage{}, time.Minute, "a")
			if isOwnGrant {
				w.grants["a"] = client.ReleaseRequest{Version: 7}
			}
			overdue := o.watchPeriod(t.Context(), w, time.Now().Add(o.every), func() {})
			<-time.After(o.every + 2*time.Second)
			if err := overdue(); (err == nil) != isOwnGrant {
				t.Errorf("the grant is its own: %t, and the wait ends with: %v", isOwnGrant, err)
			}
		})
	}
}

type heldAfterOutage struct {
	client.Client
	back time.Time
}

func (h *heldAfterOutage) GetLockInfo(context.Context, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	if time.Now().Before(h.back) {
		return nil, client.ErrUnavailable
	}
	return &client.LockInfo{OwnerID: "other", Version: 7}, nil
}
