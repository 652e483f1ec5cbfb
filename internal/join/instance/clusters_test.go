package instance

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestNewcomerJoinsNeitherOfTwoClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		first := s.found("a", "b")
		for _, addr := range []string{"a:1", "b:1"} { // at first, only the newcomer reaches both
			s.network.Cut(addr, "c:1")
			s.network.Cut("c:1", addr)
		}
		second := s.found("c")[0]
		s.start("renamed", func(cfg *Config) { cfg.Node.ClusterName = "other" })
		s.network.Isolate("silent:1")
		s.list("a", "b", "c", "new", "renamed", "silent")
		newcomer := s.start("new")
		time.Sleep(5 * time.Second)
		s.network.Heal()
		s.network.Isolate("silent:1")
		time.Sleep(5 * time.Second)
		s.list("a", "b", "c", "new", "renamed", "silent", "late")
		late := s.start("late", withoutDNS)
		if time.Sleep(10 * time.Second); late.ClusterID() != "" {
			t.Error("an instance without DNS has joined a cluster")
		}
		s.check(late.Close())
		for _, in := range append(first, second, newcomer) {
			health, err := in.Backend().Health(t.Context(), &client.HealthRequest{})
			if (err != nil) != (in == newcomer) || !strings.Contains(health.Message, "two clusters") || !in.Metrics(t.Context()).Instance.TwoClusters {
				t.Errorf("%s says %q: %v", in.Name(), health.Message, err)
			}
		}
		for _, in := range append(first, second) {
			s.wantListed(in, newcomer.Name(), false)
		}
		s.check(second.Close())
		time.Sleep(20 * time.Second)
		s.wantListed(first[0], newcomer.Name(), true)
		if newcomer.ClusterID() != first[0].ClusterID() || newcomer.Role() != "voter" || first[0].Metrics(t.Context()).Instance.TwoClusters {
			t.Errorf("with one cluster left, the newcomer is a %s of %q", newcomer.Role(), newcomer.ClusterID())
		}
	})
}

// wantListed checks whether the status of witness shows an instance as serving.
func (s *site) wantListed(witness *Instance, name string, serves bool) {
	s.tb.Helper()
	members := s.verdictOf(witness).Members
	i := slices.IndexFunc(members, func(m *client.MemberStatus) bool { return m.Name == name })
	if got := i >= 0 && members[i].Answers && members[i].Problem == ""; got != serves {
		s.tb.Errorf("%s shows %s as serving: %v, want %v", witness.Name(), name, got, serves)
	}
}

func TestSecondClusterThatAnswersLateIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.found("a")
		s.network.Cut("a:1", "b:1")
		s.found("b")
		s.list()
		s.network.Cut("new:1", "b:1")
		newcomer := s.start("new", func(cfg *Config) {
			cfg.Resolve = func(context.Context) ([]string, error) { return []string{"a:1", "b:1"}, nil }
		})
		time.Sleep(1800 * time.Millisecond)
		s.network.Mend("new:1", "b:1")
		if time.Sleep(15 * time.Second); !newcomer.Metrics(t.Context()).Instance.TwoClusters {
			t.Error("it says nothing of the second cluster")
		}
	})
}
