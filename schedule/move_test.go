package schedule

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// move starts an instance whose run takes long, and stops it after a minute.
func (f *fixture) move(expression string, opts ...Option) {
	stop := f.start(f.Client(), expression, lasting(day), opts...)
	time.Sleep(time.Minute)
	stop()
}

func TestMovedRunHasNotFailedAndIsNotOverdue(t *testing.T) {
	inCluster(t, func(f *fixture) {
		errs, onError := failures()
		for range 7 {
			f.move("1 0 * * *", onError)
			if s := f.status(); s.FailuresInARow != 0 || s.LastError != "" || s.Overdue > 1 {
				f.Fatalf("after a move, the status is %+v", s)
			}
		}
		f.start(f.Client(), "1 0 * * *", lasting(time.Hour))
		time.Sleep(20*time.Minute + time.Second/2)
		if s := f.status(); s.FailuresInARow != 0 || s.Overdue != 0 || s.RunningFor != 20*60 || s.Attempt != 8 || len(errs) > 0 {
			f.Errorf("during the repeat, the status is %+v, after %d errors", s, len(errs))
		}
	})
}

func TestRepeatHasAsLongAsAFirstAttempt(t *testing.T) {
	testsize.FullOnly(t)
	inCluster(t, func(f *fixture) {
		stop := f.start(f.Client(), "@hourly", lasting(day), WithDrain(0))
		sleepTo(90 * time.Minute)
		stop()
		f.start(f.Client(), "@hourly", lasting(day), WithDrain(0), OnWarning(func(string) {}))
		if sleepTo(149 * time.Minute); f.status().Overdue != 0 {
			f.Errorf("after 59 minutes, the status is %+v", f.status())
		}
		if sleepTo(156 * time.Minute); f.status().Overdue < 300 {
			f.Errorf("for a repeat that hangs, the status is %+v", f.status())
		}
	})
}

func TestRunThatKeepsBeingMovedIsOverdueAfterAnHour(t *testing.T) {
	inCluster(t, func(f *fixture) {
		for time.Since(epoch) < 70*time.Minute {
			if f.move("1 0 * * *"); time.Since(epoch) < time.Hour && f.status().Overdue > 1 {
				f.Fatalf("in a long rollout, the status is %+v", f.status())
			}
		}
		if s := f.status(); s.Overdue < 3600 {
			f.Errorf("the status is %+v", s)
		}
	})
}

func TestRunThatItsLeaderAbandonsHasFailed(t *testing.T) {
	inCluster(t, func(f *fixture) {
		errs, onError := failures()
		c, ended := f.Client(), make(chan error)
		f.must(client.Lead(f.Context(), c, "leader", func(ctx context.Context, _ int64) error {
			go func() {
				ended <- Run(ctx, c, "report", "1 0 * * *", func(ctx context.Context, _ time.Time, _ int64) error { return lasting(day)(ctx) }, onError)
			}()
			sleepTo(2 * time.Minute)
			return nil
		}))
		if <-ended; f.status().FailuresInARow != 1 || len(errs) != 1 {
			f.Errorf("the status is %+v, after %d errors", f.status(), len(errs))
		}
	})
}

func TestMovedRunThatNobodyRepeatsIsOverdue(t *testing.T) {
	inCluster(t, func(f *fixture) {
		sleepTo(30 * time.Second)
		f.move("1 0 * * *")
		time.Sleep(10*time.Minute + time.Second/2)
		if s := f.status(); s.Overdue != 10*60 {
			f.Errorf("the status is %+v", s)
		}
	})
}

func TestRunThatNeverFinishesBetweenRolloutsIsOverdue(t *testing.T) {
	inCluster(t, func(f *fixture) {
		for range 6 {
			f.move("* * * * *")
		}
		f.start(f.Client(), "* * * * *", lasting(day), WithDrain(0))
		time.Sleep(time.Second)
		if s := f.status(); s.Overdue < 300 || s.RunningOn == "" {
			f.Errorf("the status is %+v", s)
		}
	})
}

func TestMovesUseUpTheAttempts(t *testing.T) {
	inCluster(t, func(f *fixture) {
		errs, onError := failures()
		sleepTo(30 * time.Second)
		for range 3 {
			f.move("1 0 * * *", WithMaxAttempts(2), onError)
		}
		if f.wantHistory(Interrupted, GivenUp); len(errs) != 1 || !errors.Is(<-errs, ErrGivenUp) {
			f.Error("OnError has not heard that once")
		}
	})
}

func TestRunsThatLoseTheirLockStillCountAsFailures(t *testing.T) {
	inCluster(t, func(f *fixture) {
		_, onError := failures()
		f.start(f.Client(), "1 0 * * *", lasting(day), onError, WithDrain(0))
		for range 3 {
			time.Sleep(2 * time.Minute)
			f.Expire("report")
		}
		time.Sleep(time.Minute)
		if s := f.status(); s.FailuresInARow != 3 || s.Overdue < 300 {
			f.Errorf("the status is %+v", s)
		}
	})
}

func TestMoveAfterAManualSuccessIsNoFailure(t *testing.T) {
	inCluster(t, func(f *fixture) {
		stop := f.start(f.Client(), "1 0 * * *", nil)
		sleepTo(time.Second)
		request, err := Trigger(f.Context(), f.Client(), "report", time.Time{})
		f.must(err)
		f.must(request.Wait(f.Context()))
		stop()
		sleepTo(30 * time.Second)
		f.move("1 0 * * *")
		if f.wantHistory(Succeeded, Interrupted); f.status().FailuresInARow != 0 {
			f.Errorf("the status is %+v", f.status())
		}
	})
}
