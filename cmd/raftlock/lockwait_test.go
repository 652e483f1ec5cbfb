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
	for wait, want := range map[time.Duration]time.Duration{time.Millisecond: silentAfter, time.Minute: time.Minute, 0: time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			l, begun := &locking{wait: wait}, time.Now()
			_, err := l.dialInTime(t.Context(), func() (client.Client, error) {
				time.Sleep(time.Hour)
				return nil, io.EOF
			})
			e, own := errors.AsType[*exit](err)
			if took := time.Since(begun); took != want || (own && e.code == exitNoCluster) != (wait > 0) {
				t.Errorf("--wait %v: it ended after %v, want %v: %v", wait, took, want, err)
			}
			time.Sleep(time.Hour) // the read ends
		})
	}
}

// Under cron, each start of --try would leave one more process.
func TestTryEndsAReadThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, begun := &locking{try: true}, time.Now()
		_, err := l.dialInTime(t.Context(), func() (client.Client, error) {
			time.Sleep(time.Hour)
			return nil, io.EOF
		})
		e, own := errors.AsType[*exit](err)
		if took := time.Since(begun); took != client.DefaultClientConfig().RequestTimeout || !own || e.code != exitNoCluster {
			t.Errorf("it ended after %v: %v", took, err)
		}
		time.Sleep(time.Hour) // the read ends
	})
}
