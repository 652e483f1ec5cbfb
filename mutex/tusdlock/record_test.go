package tusdlock_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/tus/tusd/v2/pkg/handler"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/mutex/tusdlock"
	"github.com/raftlock/raftlock/testcluster"
)

func TestIDThatCanNameTheRecordIsNotFound(t *testing.T) {
	for key, ids := range map[string]struct{ refused, allowed []string }{
		"raftlock/tusd": {
			refused: []string{
				"raftlock/tusd+1", "tusd+1", "raftlock/tusd.check+1", "tusd.check+1", "raftlock+1", "raftlock/billing+1", ".+1",
				"../raftlock/tusd+1", `..\raftlock\tusd+1`, "a+/../../other+1", "raftlock//tusd+1", "./tusd/+1", "/tusd+1",
			},
			allowed: []string{"0a1b+2c3d", "users/7/a+b.png+2c3d", "tusd", "mytusd+1", "tusd/a+1", "users/tusd+1", "a..b+1", "raftlock2/a+1", "a+../b"},
		},
		"files/a+b/locks.info": {
			refused: []string{"files/a+b/locks.info+1", "a+b/locks+1", "locks+1"},
			allowed: []string{"files/photo+1", "b/locks+1", "tusd+1"},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
			store := &namedStore{name: key}
			clusterhooks.OfDeployment(d).UseStore(func() arbiter.PrimaryStore { return store })
			instance := d.Start("")
			d.Settle()
			locker := tusdlock.New(struct{ client.RaftLockClient }{instance.Client()}, "upload/")
			for _, id := range append(ids.refused, ids.refused...) { // a refusal keeps no lock
				if err := must(locker.NewLock(id)).Lock(t.Context(), nil); !errors.Is(err, handler.ErrNotFound) {
					t.Errorf("with the key %s, the ID %s gets %v", key, id, err)
				}
			}
			for _, id := range ids.allowed {
				lock, _ := locked(t, locker, id)
				if err := lock.Unlock(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// namedStore is an arbiter in memory. Records never repeat, so each is its own version.
type namedStore struct {
	name   string
	mu     sync.Mutex
	record []byte
}

func (s *namedStore) Describe() arbiter.Description {
	return arbiter.Description{Name: s.name, KeepsSecrets: true}
}

func (s *namedStore) Load(context.Context) ([]byte, string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record, string(s.record), nil
}

func (s *namedStore) LoadFromPrimary(ctx context.Context) ([]byte, string, arbiter.Primary, error) {
	record, version, err := s.Load(ctx)
	return record, version, arbiter.Primary{ID: "memory"}, err
}

func (s *namedStore) Swap(_ context.Context, version string, record []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if version != string(s.record) {
		return arbiter.ErrConflict
	}
	s.record = record
	return nil
}
