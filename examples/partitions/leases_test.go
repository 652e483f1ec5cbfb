package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
)

func TestHandlersAreDrainedUnlessTheLockIsLost(t *testing.T) {
	for cause, want := range map[error]time.Duration{group.ErrMoved: drainLimit, client.ErrLockLost: 0} {
		synctest.Test(t, func(t *testing.T) {
			var all leases
			work, stop := context.WithCancelCause(t.Context())
			defer stop(nil)
			begun := time.Now().Add(time.Second)
			time.AfterFunc(time.Second, func() {
				all.serve(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), "7", func(_ http.ResponseWriter, r *http.Request, _ *lease) {
					stop(cause)
					if all.enter("7") != nil {
						t.Error("a handler was admitted after the end of the work")
					}
					<-r.Context().Done()
				})
			})
			all.offer(work, "7", 1)
			if took := time.Since(begun); took != want {
				t.Errorf("%v: the partition was given up after %v", cause, took)
			}
		})
	}
}
