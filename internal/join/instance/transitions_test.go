package instance

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/join/autopilot"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

// pageSource reads as the status page does, through the instance's backend.
type pageSource struct {
	client.Client
	backend backend.Backend
}

func (p pageSource) GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error) {
	return p.backend.GetStatus(ctx, req)
}

func (p pageSource) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	var nobody backend.Caller
	return p.backend.GetLocks(ctx, nobody, req)
}

func (p pageSource) GetHistory(ctx context.Context) (*pb.History, error) {
	return p.backend.GetHistory(ctx)
}

func viewOf(ctx context.Context, in *Instance) overview.View {
	return overview.Read(ctx, pageSource{in.Client(), in.Backend()}, "")
}

// followPage fails on any state but "ok", until the instance has ended.
func (s *site) followPage(streams *sync.WaitGroup, in *Instance) {
	ctx, cancel := context.WithCancel(s.tb.Context())
	streams.Go(func() { <-in.done; cancel() })
	streams.Go(func() {
		for v := range overview.Follow(ctx, pageSource{in.Client(), in.Backend()}, "") {
			if v.State != overview.OK {
				s.tb.Errorf("%s at %s: %s: %v", in.Name(), time.Now().Format(time.StampMilli), v.Summary, v.Findings)
			}
		}
	})
}

func TestEveryPageStaysCalmFromItsStartToItsEnd(t *testing.T) {
	testsize.FullOnly(t)
	for _, gap := range []time.Duration{0, 3170 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			s, store := newSite(t, "a", "b", "c", "d", "e", "f", "g", "h", "i", "j"), new(arbitertest.Memory)
			adjust := func(cfg *Config) { cfg.Ephemeral, cfg.Arbiter = true, store }
			all := []*Instance{s.start("a", adjust), s.start("b", adjust), s.start("c", adjust)}
			time.Sleep(time.Minute)
			var streams sync.WaitGroup
			for _, in := range all {
				s.followPage(&streams, in)
			}
			start := func(host string) {
				in := s.start(host, adjust)
				s.followPage(&streams, in)
				all = append(all, in)
				<-in.Ready()
				time.Sleep(gap)
			}
			stop := func() {
				all[0].Leave()
				s.check(all[0].Close())
				all = all[1:]
				time.Sleep(gap)
			}
			for _, host := range []string{"d", "e", "f"} {
				start(host)
				stop()
			}
			stop()
			stop()
			time.Sleep(40 * time.Second)
			for _, host := range []string{"g", "h", "i", "j"} {
				start(host)
			}
			time.Sleep(10 * time.Second)
			for len(all) > 0 {
				stop()
			}
			streams.Wait()
		})
	}
}

func TestStopThatLastsBecomesAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := leaderFirst(newSite(t).found("a", "b", "c"))
		all[2].Leave()
		if err := all[2].Close(); err != nil {
			t.Fatal(err)
		}
		for _, want := range []overview.Level{overview.OK, overview.Warning} {
			time.Sleep(20 * time.Second)
			if v := viewOf(t.Context(), all[1]); v.State != want || len(v.Findings) == 0 {
				t.Errorf("%s, want %s: %v", v.State, want, v.Findings)
			}
		}
	})
}

func TestFailedInstanceIsNotLeaving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := newSite(t).found("a", "b", "c")[0]
		in.life.End(errors.New("the disk is broken"))
		<-in.done
		if v := viewOf(t.Context(), in); v.State != overview.Down {
			t.Errorf("%s: %s: %v", v.State, v.Summary, v.Findings)
		}
	})
}

func TestWaitForAFreeInstanceIsPlannedOnlyForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k knowledge
		k.Name = "a"
		waits := autopilot.Step{Action: autopilot.Wait, Reason: autopilot.NoSuccessor}
		for i, c := range []struct {
			step autopilot.Step
			want string
		}{{}, {waits, "a"}, {waits, ""}, {}, {waits, "a"}} {
			v := protocol.View{Next: c.step}
			k.transitions, k.view = k.transitions.after(&k.view, &v, time.Now()), v
			time.Sleep(20 * time.Second)
			if got := k.plannedChange(); got != c.want {
				t.Errorf("view %d: %q, want %q", i, got, c.want)
			}
		}
	})
}

func TestOneOrTwoInstancesStayOK(t *testing.T) {
	for _, hosts := range [][]string{{"a"}, {"a", "b"}} {
		synctest.Test(t, func(t *testing.T) {
			s, store := newSite(t, hosts...), new(arbitertest.Memory)
			var in *Instance
			for _, host := range hosts {
				in = s.start(host, func(cfg *Config) { cfg.Ephemeral, cfg.Arbiter = true, store })
			}
			time.Sleep(2 * time.Minute)
			if v := viewOf(t.Context(), in); v.State != overview.OK {
				t.Errorf("%v: %s: %v", hosts, v.State, v.Findings)
			}
		})
	}
}

// A report takes a while, and the leader's view may change meanwhile.
func TestWarningOfAChangeComesWithItsConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, store := newSite(t, "a", "b", "c", "d", "e"), new(arbitertest.Memory)
		adjust := func(cfg *Config) {
			cfg.Ephemeral, cfg.Arbiter = true, store
			cfg.Node.Warnings = func() []string { time.Sleep(900 * time.Millisecond); return nil }
		}
		all := []*Instance{s.start("a", adjust), s.start("b", adjust), s.start("c", adjust)}
		time.Sleep(time.Minute)
		all = leaderFirst(all)
		var streams sync.WaitGroup
		s.followPage(&streams, all[0])
		for i, host := range []string{"d", "e"} {
			all[1+i].Leave()
			time.Sleep(2 * time.Second) // the leader waits for a successor, and says so
			<-s.start(host, adjust).Ready()
			s.check(all[1+i].Close())
			time.Sleep(3 * time.Second)
		}
		all[0].Leave()
		s.check(all[0].Close())
		streams.Wait()
	})
}

func TestNewcomerIsJoiningWhileItMayStillFindItsCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, store := newSite(t, "a", "b"), new(arbitertest.Memory)
		adjust := func(cfg *Config) { cfg.Ephemeral, cfg.Arbiter = true, store }
		var streams sync.WaitGroup
		first := s.start("a", adjust)
		s.followPage(&streams, first) // the first start takes several seconds
		<-first.Ready()
		s.check(first.Close()) // without Leave, the record stays open as after a crash
		streams.Wait()

		newcomer := s.start("b", adjust)
		time.Sleep(7 * time.Second) // two renewals are missing
		if v := viewOf(t.Context(), newcomer); v.State != overview.Down {
			t.Errorf("in an outage: %s: %v", v.State, v.Findings)
		}
	})
}

// secretGate connects an instance only once it has a secret.
type secretGate struct {
	raftlock.Transport
	isOpen atomic.Bool
}

func (g *secretGate) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	if !g.isOpen.Load() {
		return nil, errors.New("no secret yet")
	}
	return g.Transport.Dial(ctx, addr)
}

// The others get the secret only with a renewal after the bootstrap.
func TestFirstStartWithAGeneratedSecretStaysCalm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, store := newSite(t), new(arbitertest.Memory)
		var streams sync.WaitGroup
		var all []*Instance
		for _, host := range []string{"a", "b", "c"} {
			in := s.start(host, func(cfg *Config) {
				gate := &secretGate{Transport: cfg.Transport}
				cfg.Resolve = nil
				cfg.Ephemeral, cfg.Arbiter, cfg.Transport, cfg.UseSecret = true, store, gate, func(*secret.Keyring) { gate.isOpen.Store(true) }
			})
			all = append(all, in)
			time.Sleep(170 * time.Millisecond)
		}
		time.Sleep(8 * time.Second)
		for _, in := range all {
			s.followPage(&streams, in)
		}
		time.Sleep(10 * time.Second)
		for _, in := range all {
			in.Leave()
			s.check(in.Close())
		}
		streams.Wait()
	})
}
