package grpcclient_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
)

func TestOnlyAMinuteOfOneOtherClusterEndsLead(t *testing.T) {
	for name, c := range map[string]struct {
		second string        // the cluster at the second address
		stops  time.Duration // when that address falls silent
		want   error
	}{
		"all answer":        {"c2", time.Hour, ErrClusterReplaced},
		"one is silent":     {"c2", 0, context.DeadlineExceeded},
		"one falls silent":  {"c2", 50 * time.Second, context.DeadlineExceeded},
		"two other ones":    {"c3", time.Hour, context.DeadlineExceeded},
		"one has none":      {"", time.Hour, context.DeadlineExceeded},
		"one is of its own": {"c1", time.Hour, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t)
				f.member(n1, nil).cluster = "c2"
				second := f.member(n2, func(context.Context, string, proto.Message) (proto.Message, error) { return nil, noLeader() })
				second.cluster = c.second
				defer time.AfterFunc(c.stops, second.stop).Stop()
				locks, begun := f.client(nil, n1, n2), time.Now()
				locks.Heard(locks.Endpoints()[0], "c1", n3) // the old leader is gone
				ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
				defer cancel()
				err := Lead(ctx, locks, "a", func(context.Context, int64) error { return nil })
				if !errors.Is(err, c.want) || time.Since(begun) < time.Minute || (ctx.Err() == nil) != (c.want == ErrClusterReplaced) {
					t.Errorf("after %v: %v; want %v", time.Since(begun), err, c.want)
				}
			})
		})
	}
}
