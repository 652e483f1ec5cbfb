package instance

import (
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/pb"
)

// memoryLife notes what has come first.
type memoryLife struct {
	id  string
	end atomic.Value
}

func (l *memoryLife) ID() string   { return l.id }
func (l *memoryLife) Erase() error { l.end.CompareAndSwap(nil, "erased"); return nil }
func (l *memoryLife) Close() error { l.end.CompareAndSwap(nil, "left"); return nil }

// The process goes on after each of these, and so may a leader's work.
func TestInstanceErasesItsLifeHoweverItEnds(t *testing.T) {
	for name, end := range map[string]func(*site, func(*Config)){
		"it is closed": func(s *site, lives func(*Config)) { s.check(s.start("a", lives).Close()) },
		"it fails": func(s *site, lives func(*Config)) {
			in := s.start("a", lives)
			in.life.End(errors.New("the disk is broken"))
			<-in.done
		},
		"it cannot open": func(s *site, lives func(*Config)) {
			if _, err := s.open("a", &memoryDisk{member: raftlock.NewMemoryStorage(), state: []byte("damaged")}, lives); err == nil {
				t.Error("a damaged state was opened")
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			own, predecessor := &memoryLife{id: "OWN"}, &memoryLife{id: "DEAD"}
			end(newSite(t, "a"), func(c *Config) { c.Life, c.Predecessors = own, []Life{predecessor} })
			if own.end.Load() != "erased" || predecessor.end.Load() != "left" { // without a cluster, it has released nothing
				t.Errorf("after %s, its life is %v, and its predecessor's %v", name, own.end.Load(), predecessor.end.Load())
			}
		})
	}
}

func TestSuccessorReleasesOnlyTheLeadsOfItsPredecessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		locks := s.found("a", "b", "c")[0].Client()
		asLead := func(lock, id string) *client.AcquireRequest {
			return &client.AcquireRequest{LockID: lock, ClientID: id, RequestID: lock + id, TTL: time.Hour, Wait: true, Metadata: map[string]string{"raftlock_lead": "true"}}
		}
		living, err := locks.Acquire(t.Context(), asLead("queued", "host-LIVING1"))
		s.check(err)
		for _, req := range []*client.AcquireRequest{asLead("led", "host-DEAD1"), asLead("other", "host-LIVING2"), {LockID: "plain", ClientID: "host-DEAD2", TTL: time.Hour}} {
			_, err := locks.Acquire(t.Context(), req)
			s.check(err)
		}
		go locks.Acquire(t.Context(), asLead("queued", "host-DEAD3"))
		owners := func() (all [4]string) {
			time.Sleep(5 * time.Second)
			for i, lock := range []string{"led", "other", "plain", "queued"} {
				info, err := locks.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: lock})
				s.check(err)
				all[i] = info.OwnerID
			}
			return all
		}

		dead := &memoryLife{id: "DEAD"}
		s.start("d", func(c *Config) { c.Predecessors = []Life{dead} })
		if got := owners(); got != [...]string{"", "host-LIVING2", "host-DEAD2", "host-LIVING1"} || dead.end.Load() != nil {
			t.Errorf("while its waiter is queued, the owners are %q, and its life is %v", got, dead.end.Load())
		}
		history, err := diagnostics.Of(locks).GetHistory(t.Context())
		s.check(err)
		if e := history.Events[0]; e.Kind != pb.Event_RELEASE_AT_RESTART || e.LockId != "led" || e.Holder != "host-DEAD1" {
			t.Errorf("the events are %v", history.Events)
		}
		_, err = locks.Release(t.Context(), &client.ReleaseRequest{LockID: "queued", ClientID: "host-LIVING1", Version: living.Lock.Version})
		s.check(err)
		if got := owners(); got[3] != "" || dead.end.Load() != "erased" {
			t.Errorf("after its waiter's turn, the owners are %q, and its life is %v", got, dead.end.Load())
		}
	})
}

func TestHistoryShowsSomeItemsOfAPredecessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		locks := s.found("a", "b", "c")[0].Client()
		for i := range 3 * groupEvents {
			_, err := locks.Acquire(t.Context(), &client.AcquireRequest{
				LockID: grouprecord.ItemLock("g", strconv.Itoa(i)), ClientID: "host-DEAD1", TTL: time.Hour, Metadata: grouprecord.Holder{ID: "d"}.Encode(),
			})
			s.check(err)
		}
		s.start("d", func(c *Config) { c.Predecessors = []Life{&memoryLife{id: "DEAD"}} })
		time.Sleep(5 * time.Second)
		history, err := diagnostics.Of(locks).GetHistory(t.Context())
		s.check(err)
		shown := 0
		for _, e := range history.Events {
			if e.Kind == pb.Event_RELEASE_AT_RESTART && grouprecord.IsItemLock(e.LockId) {
				shown++
			}
		}
		if shown != groupEvents {
			t.Errorf("the history shows %d items: %v", shown, history.Events)
		}
	})
}
