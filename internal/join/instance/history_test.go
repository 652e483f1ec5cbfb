package instance

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestNewMemberShowsAStuckLockFromItsFirstMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		first := s.found("a")[0]
		locks := first.Client()
		_, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "x", ClientID: "hung", TTL: time.Hour})
		s.check(err)
		for range 3 {
			_, _ = locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "x", ClientID: "web", Wait: true, WaitTimeout: 15 * time.Second}) // it times out
		}
		newcomer := s.start("b")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		for !newcomer.currentSeat().serves() && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		if v := viewOf(ctx, newcomer); !strings.Contains(fmt.Sprint(v.Findings), `has held "x"`) {
			t.Errorf("%s: %v", v.Summary, v.Findings)
		}
	})
}
