package client

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestHoldAfterItsDeadlineNamesNoNegativeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFleet(t).client(nil, blackhole)
		ctx, cancel := context.WithTimeout(t.Context(), -time.Second)
		defer cancel()
		_, err := Hold(ctx, c, "l", WithWait(time.Minute))
		if err == nil || !strings.Contains(err.Error(), "within 0s") {
			t.Errorf("got %v", err)
		}
	})
}
