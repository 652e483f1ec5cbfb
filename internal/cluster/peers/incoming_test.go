package peers

import (
	"sync"
	"testing"
	"testing/synctest"
)

// lateClose is a stream whose first Close returns only when the test says so.
type lateClose struct {
	silentStream
	next chan chan struct{} // the next Close takes one, and returns when that is closed
}

func (s *lateClose) Close() error {
	select {
	case until := <-s.next:
		<-until
	default:
	}
	return s.silentStream.Close()
}

// A disk hangs in one snapshot. The leader offers another one, and then the next leader does.
// When the disk goes on, the last offer gets to run first.
func TestSnapshotThatWasOfferedLastIsNotBrokenOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var in incoming
		until := make(chan struct{})
		hanging := &lateClose{silentStream{closed: make(chan struct{})}, make(chan chan struct{}, 1)}
		hanging.next <- until
		if err := in.take(t.Context(), hanging); err != nil {
			t.Fatal(err)
		}
		var offers sync.WaitGroup
		defer offers.Wait()
		offer := func() *silentStream {
			s := &silentStream{closed: make(chan struct{})}
			offers.Go(func() {
				if in.take(t.Context(), s) == nil {
					<-s.closed
					in.release()
				}
			})
			synctest.Wait()
			return s
		}
		earlier, last := offer(), offer()
		in.release()
		synctest.Wait()
		close(until)
		synctest.Wait()
		select {
		case <-last.closed:
			t.Error("an earlier offer has broken off the last one")
		default:
		}
		_, _ = earlier.Close(), last.Close() // they cannot fail
	})
}
