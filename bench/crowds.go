//go:build !baseline

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
)

const (
	mostClients      = 256 // of a fleet; each has six connections
	callersPerClient = 40  // on the hot lock
)

// startHTTP makes the pairs of an overload at a follower's APIHandler. No connection lies between:
// the senders would run on other machines.
func startHTTP(ctx context.Context, in *instance) error {
	var api http.Handler
	err := throughDo(inProcess(func(ctx context.Context, in *instance) ([]*embed.Member, error) {
		cluster, err := startJoined(ctx, in)
		if err == nil {
			api = embed.BehindLogin(cluster[atFollower].APIHandler(), func(*http.Request) string { return "bench" })
		}
		return cluster, err
	}, atFollower))(ctx, in)
	in.holdAs = func(ctx context.Context, _ int, lock string) (releaseFunc, error) {
		answer, err := post(ctx, api, "/v1/acquire", `{"lock":"`+lock+`","wait":"20s"}`)
		if err != nil {
			return nil, err
		}
		var grant struct{ Lease string }
		return func(ctx context.Context) error {
			_, err := post(ctx, api, "/v1/release", `{"lease":"`+grant.Lease+`"}`)
			return err
		}, json.Unmarshal(answer, &grant)
	}
	return err
}

// answer is an http.ResponseWriter that costs little.
type answer struct {
	bytes.Buffer
	header http.Header
	status int
}

func (a *answer) Header() http.Header    { return a.header }
func (a *answer) WriteHeader(status int) { a.status = status }

func post(ctx context.Context, api http.Handler, path, body string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	a := &answer{header: http.Header{}}
	api.ServeHTTP(a, req)
	if a.status != http.StatusOK {
		return nil, fmt.Errorf("%s has answered %d", path, a.status)
	}
	return a.Bytes(), nil
}

// startFleet gives each worker a remote client of its own. Beyond mostClients, workers share them.
func startFleet(ctx context.Context, in *instance) error {
	return startClients(ctx, in, min(in.workers, mostClients))
}

// startHotLock takes a quarter of the callers. They all want one lock.
func startHotLock(ctx context.Context, in *instance) error {
	in.callers = max(1, in.callers/4)
	in.holdAs = func(ctx context.Context, caller int, _ string) (releaseFunc, error) {
		return holdWith(ctx, in.of(caller).client, "hot")
	}
	return startClients(ctx, in, max(1, in.callers/callersPerClient))
}

func startClients(ctx context.Context, in *instance, n int) error {
	shared := secret.New()
	cluster, err := startJoinedWith(ctx, in, shared)
	if err != nil {
		return err
	}
	var addrs []string
	for _, m := range cluster {
		addrs = append(addrs, m.PeerAddr())
	}
	connect := throughDo(func(ctx context.Context, one *instance) error {
		if err := dialJoined(one, addrs, shared); err != nil {
			return err
		}
		return doNothing(one.client)(ctx, "first")
	})
	for range n {
		one := new(instance)
		in.fleet = append(in.fleet, one)
		in.onClose(one.close)
		if err := connect(ctx, one); err != nil {
			return err
		}
	}
	for range 2 { // a client makes some of its connections only when it is used
		sleepUntil(ctx, time.Now().Add(time.Second/2))
		for _, one := range in.fleet {
			if err := one.do(ctx, "first"); err != nil {
				return err
			}
		}
	}
	first := in.fleet[0]
	in.client, in.acquire, in.do = first.client, first.acquire, first.do
	return nil
}
