// Package furniture runs what a real service has beside its locks: a scheduled job, a leader and an open status page.
package furniture

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/schedule"
)

const job, leader = "furniture/job", "furniture/leader"

// Start gives an instance the job and a part in the election, and perhaps opens its page. It returns when all are at work.
func Start(ctx context.Context, m *embed.Member, withPage bool) (stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	stop = func() { cancel(); all.Wait() }
	all.Go(func() { IdleJob(ctx, m.Client(), job) })
	all.Go(func() { IdleLeader(ctx, m.Client(), leader) })
	if withPage {
		all.Go(func() { Keep(ctx, func() error { return viewPage(ctx, m) }) })
	}
	if err := awaitWork(ctx, m.Client()); err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// IdleJob runs a job that is not due, until ctx ends.
func IdleJob(ctx context.Context, c client.Client, name string) {
	Keep(ctx, func() error {
		return schedule.Run(ctx, c, name, "@yearly", func(context.Context, time.Time, int64) error { return nil })
	})
}

// IdleLeader leads without work, or waits for its turn, until ctx ends.
func IdleLeader(ctx context.Context, c client.Client, name string) {
	Keep(ctx, func() error {
		return client.Lead(ctx, c, name, func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil })
	})
}

// Keep ends the process if work ends before ctx, because the figures would then be too good.
func Keep(ctx context.Context, work func() error) {
	if err := work(); ctx.Err() == nil {
		panic(fmt.Sprint("the work beside the load has ended: ", err))
	}
}

// viewPage reads the events of the status page, as a browser does.
func viewPage(ctx context.Context, m *embed.Member) error {
	server := httptest.NewServer(embed.BehindLogin(m.StatusHandler(), func(*http.Request) string { return "operator" }))
	defer server.Close()
	for {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, server.URL+"/?format=events", nil) // the URL is valid
		res, err := server.Client().Do(req)
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, res.Body)
		if err = errors.Join(err, res.Body.Close()); err != nil || res.StatusCode != http.StatusOK {
			return errors.Join(err, errors.New(res.Status))
		}
	}
}

// awaitWork waits for the job's record and for the leader.
func awaitWork(ctx context.Context, c client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		_, noJob := schedule.History(ctx, c, job)
		if lock, err := c.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: leader}); noJob == nil && err == nil && lock.OwnerID != "" {
			return nil
		}
	}
	return fmt.Errorf("start the job and the leader: %w", ctx.Err())
}
