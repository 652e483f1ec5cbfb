package schedule

import (
	"errors"
	"testing"
	"time"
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
		if s := f.status(); s.FailuresInARow != 0 || s.Overdue != 0 || s.RunningFor != 20*60 || len(errs) > 0 {
			f.Errorf("during the repeat, the status is %+v, after %d errors", s, len(errs))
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
