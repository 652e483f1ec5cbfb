//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftlock/raftlock/bench/internal/furniture"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

// A feature starts what a load needs in one instance, until ctx ends. It returns the call that the load makes.
type feature func(ctx context.Context, m *embed.Member, r role) (pairFunc, error)

var features = map[string]feature{
	"":     func(_ context.Context, m *embed.Member, _ role) (pairFunc, error) { return pairAt(m), nil },
	"read": reads, "done": finishedWork, "http": httpPairs, "jobs": idleJobs,
	"leaders": idleLeaders, "records": manyRecords,
}

const (
	jobs    = 5000
	leaders = 1000
	records = 100_000

	manyCallers = 500
)

func nothing(context.Context, int64) error { return nil }

func pairAt(m *embed.Member) pairFunc {
	return func(ctx context.Context, name string) error { return client.Do(ctx, m.Client(), name, nothing) }
}

func reads(ctx context.Context, m *embed.Member, _ role) (pairFunc, error) {
	return func(ctx context.Context, _ string) error {
		_, err := m.Client().GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "read"})
		return err
	}, pairAt(m)(ctx, "read")
}

func finishedWork(ctx context.Context, m *embed.Member, _ role) (pairFunc, error) {
	once := func(ctx context.Context, _ string) error {
		_, err := client.Once(ctx, m.Client(), "report", time.Hour, nothing)
		return err
	}
	return once, once(ctx, "")
}

// serveHTTPS serves a handler until ctx ends. It returns a way to call it, with the instance's own certificate.
func serveHTTPS(ctx context.Context, m *embed.Member, handler http.Handler) func(ctx context.Context, method, path, body string, answer io.Writer) error {
	server := httptest.NewUnstartedServer(handler)
	server.TLS = m.StatusTLS()
	server.StartTLS()
	context.AfterFunc(ctx, server.Close)
	own, _ := server.TLS.GetConfigForClient(nil) // only a host's callback can fail
	caller := &http.Client{Transport: &http.Transport{TLSClientConfig: own, MaxConnsPerHost: 10, MaxIdleConnsPerHost: 10}}
	return func(ctx context.Context, method, path, body string, answer io.Writer) error {
		req, _ := http.NewRequestWithContext(ctx, method, server.URL+path, strings.NewReader(body)) // the URL is valid
		req.Header.Set("Content-Type", "application/json")
		res, err := caller.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return errors.New(res.Status)
		}
		_, err = io.Copy(answer, res.Body)
		return err
	}
}

func httpPairs(ctx context.Context, m *embed.Member, _ role) (pairFunc, error) {
	call := serveHTTPS(ctx, m, m.APIHandler())
	return func(ctx context.Context, name string) error {
		var answer strings.Builder
		var grant struct{ Lease string }
		err := call(ctx, http.MethodPost, "/v1/acquire", fmt.Sprintf(`{"lock":%q}`, name), &answer)
		if err = errors.Join(err, json.Unmarshal([]byte(answer.String()), &grant)); err != nil {
			return err
		}
		return call(ctx, http.MethodPost, "/v1/release", fmt.Sprintf(`{"lease":%q}`, grant.Lease), io.Discard)
	}, nil
}

// idleJobs returns when all jobs have their records, and the log has stopped growing.
func idleJobs(ctx context.Context, m *embed.Member, _ role) (pairFunc, error) {
	for i := range jobs {
		go furniture.IdleJob(ctx, m.Client(), fmt.Sprint("job-", i))
	}
	return pairAt(m), await(ctx, func() bool {
		before := m.Metrics(ctx)
		time.Sleep(time.Second)
		return before.Locks.Held >= jobs && before.Raft.CommitIndex == m.Metrics(ctx).Raft.CommitIndex
	})
}

// idleLeaders has each instance campaign for all names.
func idleLeaders(ctx context.Context, m *embed.Member, _ role) (pairFunc, error) {
	for i := range leaders {
		go furniture.IdleLeader(ctx, m.Client(), fmt.Sprint("leader-", i))
	}
	err := await(ctx, func() bool { return m.Metrics(ctx).Locks.Held >= leaders })
	time.Sleep(settle)
	return pairAt(m), err
}

// manyRecords lets the first instance finish calls of Once, whose records stay.
func manyRecords(ctx context.Context, m *embed.Member, r role) (_ pairFunc, err error) {
	if r.Number == 0 {
		err = finish(ctx, m, records, manyCallers)
	}
	return pairAt(m), err
}

// settle is the time after the start of a feature that does not count yet.
const settle = 4 * time.Second

// finish makes n calls of Once with different names.
func finish(ctx context.Context, m *embed.Member, n, callers int) error {
	var calls errgroup.Group
	calls.SetLimit(callers)
	for i := range n {
		calls.Go(func() error {
			_, err := client.Once(ctx, m.Client(), fmt.Sprint("invoice/", i), 48*time.Hour, nothing)
			return err
		})
	}
	defer time.Sleep(settle)
	return calls.Wait()
}

// serveFeatures is serve for a member. An order with another feature ends the one before.
func serveFeatures(ctx context.Context, m *embed.Member, r role) error {
	current, call, stop := "", pairAt(m), func() {}
	defer func() { stop() }()
	var beside furnishing
	defer beside.remove()
	return serveOrders(func(o order) (result outcome, err error) {
		if o.Bare {
			beside.remove()
		} else if err := beside.add(ctx, m, r); err != nil {
			return result, err
		}
		if o.Feature != current {
			stop()
			life, cancel := context.WithCancel(ctx)
			current, stop = o.Feature, cancel
			if call, err = features[current](life, m, r); err != nil {
				return result, err
			}
		}
		first := m.Metrics(ctx).Raft.CommitIndex
		result = o.offer(call)
		result.Entries = m.Metrics(ctx).Raft.CommitIndex - first
		return result, nil
	})
}

// furnishing is the furniture of one instance. Only the first has its page open.
type furnishing struct{ stop func() }

func (f *furnishing) add(ctx context.Context, m *embed.Member, r role) (err error) {
	if f.stop == nil {
		f.stop, err = furniture.Start(ctx, m, r.Number == 0)
		time.Sleep(time.Second) // its start does not count
	}
	return err
}

func (f *furnishing) remove() {
	if f.stop != nil {
		f.stop()
		f.stop = nil
		time.Sleep(time.Second) // nor does its end
	}
}
