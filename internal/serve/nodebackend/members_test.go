package nodebackend

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/model/membership"
)

// An older build does not say that it is a learner. The roster does, unless it is out of date.
func TestLearnerOfAnOlderBuild(t *testing.T) {
	for _, c := range []struct {
		lags        string
		leaderVotes bool
		want        string
	}{
		{`{"n1": 0}`, true, "Learner"},
		{`{"n1": 5}`, true, "Follower"},
		{`{}`, true, "Follower"},
		{`{"n1": 0}`, false, "Follower"}, // a newcomer does not know who votes
	} {
		synctest.Test(t, func(t *testing.T) {
			m := New(Config{Life: startAlone(t, 3).life, Name: "n1"})
			members := []membership.Member{{Name: "n2", Node: 2, Voter: c.leaderVotes}, {Name: "n3", Node: 3}}
			m.cfg.AskPeer = func(_ context.Context, name string) ([]byte, error) {
				if name == "n2" {
					return fmt.Appendf(nil, `{"role": "Leader", "lags": %s}`, c.lags), nil
				}
				return []byte(`{"role": "Follower"}`), nil
			}
			got := m.members(t.Context(), &membership.Roster{Members: members})
			if got[0].Role != "Leader" || got[1].Role != c.want {
				t.Errorf("%+v: the roles are %s and %s", c, got[0].Role, got[1].Role)
			}
		})
	}
}

func TestConditionsKeepTheirKeys(t *testing.T) {
	const sent = `{"conditions":{"two_clusters":"a","pending_change":"b","arbiter_failure":"c","mandate_left_ns":1000000000,"paired":true}}`
	var r report
	if err := json.Unmarshal([]byte(sent), &r); err != nil || r.Conditions == nil || *r.Conditions != (conditions{"a", "b", "c", time.Second, true}) {
		t.Errorf("%+v, %v", r.Conditions, err)
	}
}
