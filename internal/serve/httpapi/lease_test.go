package httpapi

import (
	"testing"
	"time"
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

func TestLeaseFormatStays(t *testing.T) {
	got, p := decodeLease([]byte(`{"lease": "MQphCmh0dHAtMQo3CjEwMDAwMDAwMDAKYWRhCndlYgpkMzhhZDdhOQ"}`))
	if want := (lease{"a", "http-1", 7, time.Second, "ada", "web"}); p != nil || got != want {
		t.Errorf("got %#v, %v", got, p)
	}
}
