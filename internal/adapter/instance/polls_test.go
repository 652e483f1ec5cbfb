package instance

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
)

// The first instance founds alone, while it knows no address at which others could reach it.
func TestInstanceCorrectsItsAddressWhenOthersAreListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "a")
		first := s.start("a", func(cfg *Config) {
			cfg.Address, cfg.Node.ClientAddress = "guess:1", "guess:2"
			cfg.Relocate = func(_ context.Context, listed, _ []string) (string, string, bool) {
				if slices.Contains(listed, "b:1") {
					return "a:1", "a:2", true
				}
				return "guess:1", "guess:2", false
			}
		})
		s.init(first, 1)
		s.list("a", "b")
		second := s.start("b")
		time.Sleep(15 * time.Second)
		for _, in := range []*Instance{first, second} {
			if _, clients := in.Leader(); in.Role() != "voter" || clients != "a:2" {
				t.Errorf("%s is a %s, and sends clients to %q", in.Name(), in.Role(), clients)
			}
			s.check(client.Do(t.Context(), in.Client(), "x", func(context.Context, int64) error { return nil }))
		}
	})
}

func withoutDNS(cfg *Config) {
	cfg.Resolve = func(context.Context) ([]string, error) { return nil, errors.New("no such host") }
}

func TestInstanceThatTheLeaderFindsFirstCorrectsItsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.found("a", "b", "c")
		s.list("a", "b", "c", "d")
		routed := time.Now().Add(5 * time.Second)
		late := s.start("d", withoutDNS, func(cfg *Config) {
			cfg.Address = "guess:1"
			cfg.Relocate = func(context.Context, []string, []string) (string, string, bool) {
				if time.Now().Before(routed) {
					return "guess:1", "", false
				}
				return "d:1", "", true
			}
		})
		if time.Sleep(7 * time.Second); late.address() != "d:1" {
			t.Errorf("its address is %s", late.address())
		}
	})
}
