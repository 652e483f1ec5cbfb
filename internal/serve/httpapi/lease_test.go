package httpapi

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/released"
)

func TestLeaseOutlivesItsMember(t *testing.T) {
	inCluster(t, func(a *api) {
		leader := a.cluster.Leader()
		other, held := (leader+1)%3, leaseOf(a.want(200, leader, "acquire", try))
		a.cluster.Crash(leader)
		a.want(503, leader, "renew", held)
		for range 3 {
			time.Sleep(20 * time.Second)
			a.want(200, other, "renew", held)
		}
		a.want(200, other, "release", held)
		next := leaseOf(a.want(200, other, "acquire", try))
		a.want(200, other, "release", held)
		a.want(410, other, "renew", held)
		a.want(200, other, "renew", next)
		time.Sleep(time.Minute)
		a.want(410, other, "renew", next)
	})
}

func TestLeaseIsNoCredential(t *testing.T) {
	inCluster(t, func(a *api) {
		held := leaseOf(a.want(200, 0, "acquire", try))
		a.want(403, 0, "release", held, "From", "bob")
		edited, _ := decodeLease([]byte(held))
		edited.Identity = "bob"
		a.want(410, 0, "renew", leaseOf(object{"lease": edited}), "From", "bob")
		a.want(200, 0, "release", leaseOf(object{"lease": edited}), "From", "bob")
		a.handlers[1].Instance = "web"
		a.want(421, 1, "release", held)
		a.want(200, 0, "renew", held)
	})
}

func TestFailedReleaseIsNoSuccess(t *testing.T) {
	inCluster(t, func(a *api) {
		held := leaseOf(a.want(200, 0, "acquire", try))
		a.cluster.Crash(0)
		a.want(503, 0, "release", held)
		a.want(200, 1, "renew", held)
	})
}

func TestRenewalLastsForTheTTLOfTheLease(t *testing.T) {
	for _, ttl := range []time.Duration{8 * time.Second, 2 * time.Minute} {
		inCluster(t, func(a *api) {
			held := leaseOf(a.want(200, 0, "acquire", `{"lock": "a", "ttl": "`+ttl.String()+`"}`))
			for range 2 {
				time.Sleep(ttl * 2 / 3)
				a.want(200, 0, "renew", held)
			}
			time.Sleep(ttl * 3 / 2)
			a.want(410, 0, "renew", held)
		})
	}
}

func TestReleasedLeaseIsReadAndWritten(t *testing.T) {
	want := lease{Lock: "a", Client: "http-1", Token: 7, TTL: time.Second, Identity: "ada", Instance: "web"}
	released.Each(t, "lease.txt", func(t *testing.T, file string) {
		text := string(released.Read(t, file))
		if got, p := decodeLease([]byte(leaseOf(object{"lease": text}))); p != nil || got != want || want.String() != text {
			t.Errorf("read as %#v, %v; written as %s", got, p, want)
		}
	})
}
