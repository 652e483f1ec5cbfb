package join

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/testcluster"
)

func TestReadableRecordHasOnlyTheLongestWait(t *testing.T) {
	endings := map[string]func(s *site, old *testcluster.Instance) (next *testcluster.Instance){
		"stop":  func(s *site, old *testcluster.Instance) *testcluster.Instance { s.Stop(old); return s.Start("") },
		"crash": func(s *site, old *testcluster.Instance) *testcluster.Instance { s.Kill(old); return s.Start("") },
		"late mark": func(s *site, old *testcluster.Instance) *testcluster.Instance {
			s.Arbiter().Down()
			s.Stop(old)
			s.Arbiter().Heal()
			return s.RestartEmpty(old)
		},
	}
	for name, end := range endings {
		for _, isPublic := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", public: ", isPublic), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s, store := onBucket(t, isPublic)
					s.acquire(client.AcquireRequest{LockID: "reset/jo@example.com"})
					s.getsReady(end(s, s.Instances()[0]))
					if store.hasShown("jo@example.com") == isPublic {
						t.Errorf("the record has shown the name: %v", isPublic)
					}
					if pause := s.record().Began.Pause; (pause > longTTL-3*time.Minute) != isPublic {
						t.Errorf("all locks wait for %v", pause)
					}
				})
			})
		}
	}
}

func TestRestartBesideAReadableRecordKeepsItsLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, store := onBucket(t, true)
		order, old := s.acquire(client.AcquireRequest{LockID: "order/4711"}), s.Instances()[0]
		s.Stop(old)
		s.Restart(old)
		s.servesWithin(15 * time.Second)
		if err := s.renew(order); err != nil || store.hasShown("order/") {
			t.Errorf("a renewal gets %v, or the record has shown the name", err)
		}
	})
}

func onBucket(t *testing.T, isPublic bool) (*site, *smallStore) {
	s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
	store := &smallStore{Store: s.Arbiter().Store(), isPublic: isPublic}
	clusterhooks.OfDeployment(s.Deployment).UseStore(func() arbiter.PrimaryStore { return store })
	s.Start("")
	s.remote = s.Dial()
	s.Settle()
	return s, store
}
