package httpapi

import (
	"context"
	"testing"
	"time"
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
