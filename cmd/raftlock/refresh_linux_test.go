package main

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

// The answer to an acquire is late. Meanwhile somebody has forced the lock, and the first renewal
// is refused. The command must not start beside the next holder.
func TestRefusedFirstRenewalIsALoss(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	l := &locking{name: "a", ttl: time.Hour, try: true}
	w := newWitness(overtaken{f.client(), func() {
		owner, token := f.holder("a")
		if _, err := f.client().Release(t.Context(), &client.ReleaseRequest{LockID: "a", ClientID: owner, Version: token, Force: true}); err != nil {
			t.Fatal(err)
		}
		f.occupy("a")
	}}, l.ttl, "a")
	held, err := client.Hold(t.Context(), w, "a", l.options()...)
	if err == nil {
		_ = held.Release(t.Context())
		t.Fatalf("the command would start, and %s has the lock", f.owner("a"))
	}
	if err = l.notAcquired(t.Context(), w, err); report(t.Context(), err, "raftlock lock", true, io.Discard) != exitLost {
		t.Errorf("the error is %v", err)
	}
}

// overtaken is a client whose grants arrive when a quarter of their time is over.
type overtaken struct {
	client.Client
	meanwhile func()
}

func (o overtaken) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	res, err := o.Client.Acquire(ctx, req)
	if err == nil {
		res.Lock.ExpiresAt = res.Lock.ExpiresAt.Add(-req.TTL / 4)
		o.meanwhile()
	}
	return res, err
}

// A member that has lost its leader answers a renewal with no time left. The grant keeps its end.
func TestFirstRenewalDoesNotShortenAGrant(t *testing.T) {
	held, err := client.Hold(t.Context(), newWitness(endless{}, time.Hour, "a"), "a", client.WithTTL(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if err := held.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// endless is a client with late grants, whose renewals cannot tell the new end.
type endless struct{ late }

func (endless) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	return &client.RenewResult{Renewed: true, Lock: &client.Lock{Version: 1, ExpiresAt: time.Now()}}, nil
}
