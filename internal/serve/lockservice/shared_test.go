package lockservice

import (
	"testing"

	"github.com/raftlock/raftlock/internal/serve/backend"
)

func TestServicesOfAMemberShareLimitsAndDraining(t *testing.T) {
	cfg := Config{Backend: backend.Proxy{}, Shared: NewShared(listingMemory)}
	port, api := New(cfg), New(cfg)
	cfg.Tunnel = true
	tunnel := New(cfg)

	if _, err := api.ReserveListing(t.Context(), listingMemory); err != nil {
		t.Fatal(err)
	}
	if _, err := port.beginListing(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := tunnel.ReserveListing(t.Context(), 1); err == nil {
		t.Error("the tunnel has its own room for unread listings")
	}
	if _, err := tunnel.beginListing(t.Context()); err == nil {
		t.Error("the tunnel has its own room for open listings")
	}
	if err := port.Drain(t.Context()); err != nil || api.calls.Begin() || !tunnel.calls.Begin() {
		t.Errorf("HTTP must stop with the client port, and the tunnel later: %v", err)
	}
}
