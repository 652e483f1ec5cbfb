package sqldriver

import (
	"sync"
	"time"
)

// RealTime runs functions outside of a bubble for callers inside it. There they can wait for a
// socket while virtual time passes. They must not touch a channel, timer or context of the bubble.
type RealTime struct {
	idle    chan realTask
	stopped chan struct{}
	workers sync.WaitGroup
}

// realTask is a goroutine that waits for its function. Its channels belong to no bubble.
type realTask struct {
	work chan func()
	done chan struct{}
}

// StartRealTime is called outside of a bubble.
func StartRealTime() *RealTime {
	r := &RealTime{idle: make(chan realTask), stopped: make(chan struct{})}
	r.workers.Go(r.offer)
	return r
}

// Stop waits for the running functions. It is called outside of a bubble.
func (r *RealTime) Stop() {
	close(r.stopped)
	r.workers.Wait()
}

func (r *RealTime) offer() {
	task := realTask{make(chan func(), 1), make(chan struct{})}
	defer close(task.done)
	select {
	case r.idle <- task:
		r.workers.Go(r.offer)
		(<-task.work)()
	case <-r.stopped:
	}
}

// start calls work in the background. Virtual time stands still while somebody waits for done.
func (r *RealTime) start(work func()) (done <-chan struct{}) {
	task := <-r.idle
	task.work <- work
	return task.done
}

// await reports whether a result of start is closed within a real duration.
func (r *RealTime) await(done <-chan struct{}, limit time.Duration) (closed bool) {
	<-r.start(func() {
		select {
		case <-done:
			closed = true
		case <-time.After(limit):
		}
	})
	return closed
}
