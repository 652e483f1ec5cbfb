package main

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/testcluster"
)

// Virtual time begins on 1 January 2000, at 00:00 UTC.
func TestReportIsWrittenEachNightInBerlinTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		s, db := newService(t, cluster.Client()) // with an empty database
		ctx, cancel := context.WithTimeout(t.Context(), 48*time.Hour)
		defer cancel()
		var replicas sync.WaitGroup
		for range 3 {
			replica := s
			replica.locks = cluster.Client()
			replicas.Go(func() {
				if err := replica.runReports(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Error(err)
				}
			})
		}
		replicas.Wait()
		var dues string
		if err := db.QueryRow("SELECT group_concat(due, ' ') FROM reports").Scan(&dues); err != nil {
			t.Fatal(err)
		}
		if dues != "2000-01-01T02:00:00+01:00 2000-01-02T02:00:00+01:00" {
			t.Errorf("there are reports for %s", dues)
		}
	})
}
