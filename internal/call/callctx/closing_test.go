package callctx

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
)

func TestOnlyTheClientOfTheLastCallEndsAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var notice CloseNotice
		call := Options{Notice: &notice}.In(t.Context())
		for _, after := range []time.Duration{time.Second, time.Minute} {
			open, closeClient := context.WithTimeout(t.Context(), after)
			defer closeClient()
			NotifyOfClose(call, open)
		}
		begun := time.Now()
		if notice.Sleep(t.Context(), clock.Clock{}, time.Hour); time.Since(begun) != time.Minute {
			t.Errorf("the pause took %v", time.Since(begun))
		}
	})
}
