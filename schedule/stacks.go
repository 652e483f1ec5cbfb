package schedule

import (
	"context"
	"iter"
	"runtime/debug"
	"time"
)

// This file keeps thousands of jobs small. A step needs a stack of 32 KiB or more, and an idle job needs 4 KiB.

// onOwnStack calls f on a stack that is freed when f returns. The caller's own would stay large while the job
// is idle. Unlike a go statement, iter.Pull passes a panic or runtime.Goexit on to the caller.
func (j *job) onOwnStack(f func() error) (err error) {
	call, _ := iter.Pull(func(func(struct{}) bool) {
		defer j.logPanic()
		err = f()
	})
	call()
	return err
}

// logPanic logs a panic, and lets it go on. iter.Pull passes on only its value, so the trace of the crash
// does not show where it began.
func (j *job) logPanic() {
	if p := recover(); p != nil {
		j.log.Logger().Error("panic in a callback or the client of a scheduled job", "job", j.name, "panic", p, "stack", string(debug.Stack()))
		panic(p)
	}
}

// awaitTurn lets jobs start in turns, so that few have a step under way. A turn lasts until the job waits for a due time,
// a run, or another instance. It also ends after a second: the cluster may be down, or a new job's lock may be held for hours.
func (j *job) awaitTurn(ctx context.Context) {
	select {
	case j.group.starts <- struct{}{}:
		j.turnEnd = new(j.clock.AfterFunc(time.Second, j.group.starts.free))
	case <-ctx.Done():
	}
}

// endTurn does nothing if the job has no turn.
func (j *job) endTurn() {
	if j.turnEnd != nil && j.turnEnd.Stop() {
		j.group.starts.free()
	}
	j.turnEnd = nil
}
