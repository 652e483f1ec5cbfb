package callctx

import (
	"context"
	"testing"
)

// watched is an open client that counts who waits for its end.
type watched struct {
	context.Context
	done     chan struct{}
	watchers int
}

func (w *watched) Done() <-chan struct{} { return w.done }

func (w *watched) AfterFunc(func()) (stop func() bool) {
	w.watchers++
	return func() bool {
		w.watchers--
		return true
	}
}

// Lead makes all calls of a wait with one notice, perhaps for months.
func TestCloseNoticeDoesNotGrowWithItsCalls(t *testing.T) {
	open := &watched{Context: context.Background(), done: make(chan struct{})}
	call, _, stop := new(CloseNotices).Next(t.Context())
	defer stop()
	for range 100 {
		NotifyOfClose(call, open)
	}
	if open.watchers != 1 {
		t.Errorf("the client has %d watchers, want 1", open.watchers)
	}
}
