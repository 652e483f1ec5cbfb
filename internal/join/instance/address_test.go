package instance

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/internal/base/chans"
)

// twoNetworks is a host with the addresses "db.HOST:1" and "lan.HOST:1". It prefers the first.
type twoNetworks struct {
	raftlock.Transport
	host, network, closed string
}

func (n *twoNetworks) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	network, to, _ := strings.Cut(addr, ".")
	if network == n.closed && to != n.host+":1" {
		return nil, errors.New("no route")
	}
	return n.Transport.Dial(ctx, to)
}

func (n *twoNetworks) Choose(_ context.Context, peer string) Addresses {
	if peer != "" {
		n.network, _, _ = strings.Cut(peer, ".")
	}
	other := map[string]string{"db": "lan", "lan": "db"}[n.network]
	return Addresses{Peer: n.network + "." + n.host + ":1", Other: other + "." + n.host + ":1"}
}

func (n *twoNetworks) Adopt(own string) (Addresses, bool) {
	return n.Choose(context.Background(), own), true
}

func (s *site) startOnTwoNetworks(store *arbitertest.Memory, host, closed string) *Instance {
	in := s.start(host, func(cfg *Config) {
		n := &twoNetworks{cfg.Transport, host, "db", closed}
		cfg.Address, cfg.Transport, cfg.Locator, cfg.Arbiter, cfg.Resolve = "lan."+host+":1", n, n, store, nil
	})
	time.Sleep(15 * time.Second)
	return in
}

func TestInstancesAgreeOnANetworkThatWorks(t *testing.T) {
	for closed, want := range map[string]string{"": "db.", "lan": "db.", "db": "lan."} {
		synctest.Test(t, func(t *testing.T) {
			s, store := newSite(t), new(arbitertest.Memory)
			var all []*Instance
			for _, host := range []string{"a", "b", "c"} {
				all = append(all, s.startOnTwoNetworks(store, host, closed))
			}
			for _, in := range all {
				if !chans.IsClosed(in.Ready()) || in.Role() != "voter" || !strings.HasPrefix(in.address(), want) {
					t.Errorf("with %q closed, a %s is at %s", closed, in.Role(), in.address())
				}
			}
		})
	}
}

func TestVoterThatOthersDependOnDoesNotMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, store := newSite(t), new(arbitertest.Memory)
		voters := []*Instance{s.startOnTwoNetworks(store, "a", ""), s.startOnTwoNetworks(store, "b", "")}
		s.startOnTwoNetworks(store, "outsider", "db")
		for _, in := range voters {
			if answer := in.serveDetour("lan." + in.cfg.Host + ":1"); !strings.HasPrefix(answer.From.Address, "db.") {
				t.Errorf("it has moved to %s", answer.From.Address)
			}
		}
	})
}
