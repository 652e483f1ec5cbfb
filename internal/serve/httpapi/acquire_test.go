package httpapi

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

const try, wait = `{"lock": "a"}`, `{"lock": "a", "wait": "1m"}`

func TestRequestsExcludeEachOther(t *testing.T) {
	inCluster(t, func(a *api) {
		a.want(200, 0, "acquire", try)
		for _, body := range []string{try, `{"lock": "a", "wait": "10s"}`} {
			refused := a.want(409, 0, "acquire", body)
			a.equal("holder", refused["holder"], a.look("a")["holder"])
			a.equal("unknown", refused["outcome_unknown"], false)
		}
	})
}

func TestFittedTTLFollowsOnlyALowerSetting(t *testing.T) {
	for setting, fitted := range map[time.Duration]time.Duration{10 * time.Second: 10 * time.Second, time.Hour: 30 * time.Second} {
		inCluster(t, func(a *api) {
			check := func(want time.Duration, body string, headers ...string) {
				grant := a.want(200, 0, "acquire", body, headers...)
				a.equal("ttl_ms", grant["ttl_ms"], float64(want.Milliseconds()))
				if valid := time.Duration(grant["valid_for_ms"].(float64)) * time.Millisecond; valid > want || valid < want*9/10 {
					a.Errorf("%s is valid for %v, want almost %v", body, valid, want)
				}
			}
			check(fitted, `{"lock": "fitted"}`, "Raftlock-Fit-TTL", "1")
			check(time.Minute, `{"lock": "chosen", "ttl": "1m"}`, "Raftlock-Fit-TTL", "1")
			check(setting, `{"lock": "plain"}`)
		}, testcluster.WithLimits(raftlock.Limits{DefaultTTL: setting}))
	}
}

func TestKeyFindsItsGrantAtAnyMember(t *testing.T) {
	inCluster(t, func(a *api) {
		first := a.want(200, 0, "acquire", try, "Idempotency-Key", key)
		time.Sleep(20 * time.Second)
		again := a.want(200, 1, "acquire", try, "Idempotency-Key", key)
		a.equal("lease", again["lease"], first["lease"])
		if left := again["valid_for_ms"].(float64); left > 10_000 {
			a.Errorf("the retry is valid for %v ms", left)
		}
		a.want(409, 1, "acquire", try, "Idempotency-Key", key, "From", "bob")
		a.want(200, 2, "release", leaseOf(first))
		a.want(410, 2, "acquire", try, "Idempotency-Key", key)
	})
}

func TestValidityCountsFromTheArrival(t *testing.T) {
	inCluster(t, func(a *api) {
		a.want(200, 0, "acquire", `{"lock": "a", "ttl": "50s"}`)
		sent := time.Now()
		valid := time.Duration(a.want(200, 1, "acquire", wait)["valid_for_ms"].(float64)) * time.Millisecond
		if most := (time.Since(sent) + 30*time.Second) / 100 * 99; valid > most || valid < most-time.Second {
			a.Errorf("valid for %v, want a little under %v", valid, most)
		}
	})
}

func TestDisconnect(t *testing.T) {
	leave := func(a *api, headers ...string) {
		ctx, cancel := context.WithCancel(a.Context())
		defer time.AfterFunc(time.Second, cancel).Stop()
		a.start(ctx, 1, "acquire", wait, headers...)(503)
		time.Sleep(500 * time.Millisecond)
	}
	inCluster(t, func(a *api) {
		held := a.want(200, 0, "acquire", try)
		leave(a)
		a.equal("waiters without a key", a.look("a")["waiters"], 0)
		leave(a, "Idempotency-Key", key, "From", "bob")
		time.Sleep(2 * time.Second)
		a.equal("waiters after 2 s", a.look("a")["waiters"], 0)

		leave(a, "Idempotency-Key", key)
		later := a.start(a.Context(), 0, "acquire", `{"lock": "a", "wait": "5s"}`)
		time.Sleep(500 * time.Millisecond)
		retry := a.start(a.Context(), 2, "acquire", wait, "Idempotency-Key", key)
		time.Sleep(3 * time.Second)
		a.want(200, 0, "release", leaseOf(held))
		retry(200)
		later(409)
	})
}

func TestSharesAndPermits(t *testing.T) {
	inCluster(t, func(a *api) {
		time.Sleep(5 * time.Second) // the leader meets all members
		first := a.want(200, 0, "acquire", `{"lock": "a", "shared": true}`)
		a.equal("floor", a.want(200, 0, "acquire", `{"lock": "a", "shared": true}`)["floor"], first["token"])
		a.want(409, 0, "acquire", try)
		a.want(200, 0, "acquire", `{"lock": "b", "permits": 2, "limit": 3}`)
		a.want(200, 0, "acquire", `{"lock": "b", "limit": 3}`)
		a.want(409, 0, "acquire", `{"lock": "b", "limit": 3}`)
	})
}

func TestPriorityAndMetadata(t *testing.T) {
	inCluster(t, func(a *api) {
		a.want(200, 0, "acquire", `{"lock": "a", "ttl": "5s"}`)
		low := a.start(a.Context(), 0, "acquire", `{"lock": "a", "wait": "10s"}`)
		time.Sleep(time.Second)
		a.want(200, 0, "acquire", `{"lock": "a", "wait": "10s", "priority": 1, "metadata": {"job": "7"}}`)
		low(409)
		a.equal("metadata", a.look("a")["metadata"], object{"job": "7"})
	})
}

// With a key, each request counts as a repeat. It must wait for a place all the same.
func TestRequestsOfABurstAreShedWithOrWithoutAKey(t *testing.T) {
	inCluster(t, func(a *api) {
		a.want(200, 0, "acquire", `{"lock":"first"}`)
		for i := range 3 {
			a.cluster.DelayDisk(i, 100*time.Millisecond, 0)
		}
		for i := range 256 {
			go func() {
				_, _ = a.cluster.Node(0).Client().Acquire(a.Context(), &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "me"})
			}()
		}
		synctest.Wait()
		ctx, hangUp := context.WithCancel(a.Context())
		plain, keyed := a.start(ctx, 0, "acquire", `{"lock":"a"}`), a.start(ctx, 0, "acquire", `{"lock":"b"}`, "Idempotency-Key", key)
		synctest.Wait()
		hangUp()
		plain(503)
		keyed(503)
		if shed := a.cluster.Node(0).Metrics(a.Context()).AcquiresShed; shed != 2 {
			a.Errorf("%d requests were shed, want 2", shed)
		}
	})
}
