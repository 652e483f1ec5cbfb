package instance

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/internal/serve/verdict"
)

// verdictOf is that of status --cluster with these endpoints.
func (s *site) verdictOf(all ...*Instance) verdict.Verdict {
	time.Sleep(nodebackend.SurveyLife)
	var witnesses []verdict.Witness
	for _, in := range all {
		status, err := in.Backend().GetStatus(s.tb.Context(), &client.GetStatusRequest{IncludeMembers: true})
		s.check(err)
		witnesses = append(witnesses, verdict.Witness{Cluster: in.ClusterID(), Status: status})
	}
	return verdict.Judge(witnesses...)
}

func TestNextVoterMayGoWhenTheVerdictIsWell(t *testing.T) {
	for round := range 6 {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			old := s.found("a", "b", "c")
			if v := s.verdictOf(old[2]); !v.IsWell() {
				t.Fatalf("before the rollout: %+v", v)
			}
			s.check(old[0].Close())
			next := s.start("d")
			time.Sleep(time.Duration(round) * 70 * time.Millisecond)
			for v := s.verdictOf(old[2], next); !v.IsWell(); v = s.verdictOf(old[2], next) {
				if next.started.Add(time.Minute).Before(time.Now()) {
					t.Fatalf("it does not get well: %+v", v)
				}
			}
			s.check(old[1].Close())
			time.Sleep(3 * time.Second)
			s.hold(next, "a")
		})
	}
}

func TestVerdictIsNotWellWhileAVoterCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "a", "b", "c")
		ephemeral := func(cfg *Config) { cfg.Ephemeral = true }
		all := []*Instance{s.start("a", ephemeral), s.start("b", ephemeral), s.start("c", ephemeral)}
		s.init(all[0], 3)
		var leaving sync.WaitGroup
		leaving.Go(leaderFirst(all)[2].Leave)
		time.Sleep(time.Second)
		if v := s.verdictOf(all[1]); v.IsWell() || !strings.Contains(v.Problems[0].Text, all[2].Name()+" is shutting down") {
			t.Errorf("while it waits for a successor: %+v", v)
		}
		leaving.Wait()
		if v := s.verdictOf(all[1]); !v.IsWell() || v.Voters != 2 {
			t.Errorf("after it has gone: %+v", v)
		}
	})
}

func TestVerdictSeesAMistakenRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		all := s.found("a", "b", "c")
		s.cutOff(all[0], all[1:]...)
		time.Sleep(5 * time.Second)
		if v := s.verdictOf(all...); v.TwoClusters || v.Leader == "" {
			t.Errorf("a partition alone: %+v", v)
		}
		_, err := operatorAt(all[0]).Recover(s.within(time.Minute), protocol.RecoverRequest{Gone: []string{"b:1", "c:1"}})
		s.check(err)
		if v := s.verdictOf(all...); !v.TwoClusters {
			t.Errorf("after the recovery: %+v", v)
		}
	})
}

func TestNewcomerNamesTheAddressThatItShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "a")
		s.init(s.start("a", bridged), 1)
		newcomer := s.start("b", bridged)
		for range 20 {
			time.Sleep(time.Second)
			health, _ := newcomer.Backend().Health(t.Context(), &client.HealthRequest{})
			if !strings.Contains(health.Message, "both advertise") {
				t.Fatalf("it says %q", health.Message)
			}
		}
	})
}
