package main

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestWaitEndsAReadThatHangs(t *testing.T) {
	for _, tc := range []struct {
		try        bool
		wait, want time.Duration
	}{
		{wait: time.Millisecond, want: silentAfter},
		{wait: time.Minute, want: time.Minute},
		{want: time.Hour},
		{try: true, want: 30 * time.Second}, // or each start under cron would leave one more process
	} {
		synctest.Test(t, func(t *testing.T) {
			l, begun := &locking{try: tc.try, wait: tc.wait}, time.Now()
			_, err := l.dialInTime(t.Context(), func() (client.Client, error) {
				time.Sleep(time.Hour)
				return nil, io.EOF
			})
			e, own := errors.AsType[*exit](err)
			if took := time.Since(begun); took != tc.want || (own && e.code == exitNoCluster) != (tc.try || tc.wait > 0) {
				t.Errorf("--try %t, --wait %v: it ended after %v, want %v: %v", tc.try, tc.wait, took, tc.want, err)
			}
			time.Sleep(time.Hour) // the read ends
		})
	}
}
