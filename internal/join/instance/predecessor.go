package instance

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/pb"
)

const (
	// releasesAtOnce lets the releases of many items share their commits.
	releasesAtOnce = 64
	// groupEvents is how many locks of instances and items reach the history. More would push other events out.
	groupEvents = 10
)

// A Life proves the end of one process to the next one in its place, unless it was erased.
// Its methods are not called concurrently, and do nothing after the first Erase or Close.
type Life interface {
	// ID is random. client.Lead and package group put it into their ClientIDs.
	ID() string
	// Erase takes the proof away.
	Erase() error
	// Close leaves the proof to a later start. It is only for a process that has ended.
	Close() error
}

func (in *Instance) leaderTerms() callctx.LeaderTerms {
	terms := callctx.LeaderTerms{TTL: in.cfg.Node.Limits.LeaderTTL}
	if in.cfg.Life != nil {
		terms.Life = in.cfg.Life.ID()
	}
	return terms
}

// endLives erases this instance's life, also after a failure, because its process may go on, and with it the work of a leader or an item.
func (in *Instance) endLives() (err error) {
	if in.cfg.Life != nil {
		err = in.cfg.Life.Erase()
	}
	for _, ended := range in.cfg.Predecessors {
		err = errors.Join(err, ended.Close())
	}
	return err
}

// succeedPredecessors releases, in the background, what the ended processes still hold as leaders, or in groups.
func (in *Instance) succeedPredecessors() {
	for _, ended := range in.cfg.Predecessors {
		s := succession{in: in, locks: in.Client(), life: ended.ID()}
		if in.cfg.Observe != nil {
			s.locks = in.cfg.Observe(s.locks)
		}
		in.life.Go("release the leads of an ended process", func() {
			if s.run(in.life.Ctx) {
				_ = ended.Erase() // if it stays, a later start finds nothing to release
			}
		})
	}
}

// succession releases those locks of one ended process, by ordinary calls.
type succession struct {
	in    *Instance
	locks client.Client
	life  string

	isListed bool
	// These are the locks that the process holds or waits for.
	roles []string // as a leader, or as an instance of a group
	items []string

	releasedItems    atomic.Int64 // since the last line in the log
	releasedInGroups atomic.Int64
}

// run reports whether nothing is left. A waiter of the process may be granted next, so it lasts while one is queued.
func (s *succession) run(ctx context.Context) (done bool) {
	for {
		if k := s.in.currentState(); s.in.knowsLeader(&k) {
			s.isListed = s.isListed || s.list(ctx) == nil
			s.roles = s.releaseAll(ctx, s.roles) // first, or a group would deal the free items to the dead instance
			s.items = s.releaseAll(ctx, s.items)
			if n := s.releasedItems.Swap(0); n > 0 {
				s.in.log.Info("released the items of a process that has ended", "items", n)
			}
		}
		if s.isListed && len(s.roles)+len(s.items) == 0 {
			return true
		}
		if s.in.life.Pause(ctx, s.in.interval) != nil {
			return false
		}
	}
}

func (s *succession) list(ctx context.Context) error {
	leads := &client.LockFilter{OnlyHeld: true, MetadataFilter: map[string]string{input.LeadKey: "true"}}
	s.roles, s.items = nil, nil
	for _, filter := range []*client.LockFilter{leads, grouprecord.Filter("*")} {
		found, err := s.locks.GetLocks(ctx, &client.GetLocksRequest{Filter: filter, IncludeWaiters: true})
		if err != nil {
			return err
		}
		for _, lock := range found.Locks {
			switch {
			case !s.holds(lock) && !s.waitsFor(lock):
			case grouprecord.IsItemLock(lock.LockID):
				s.items = append(s.items, lock.LockID)
			default:
				s.roles = append(s.roles, lock.LockID)
			}
		}
	}
	return nil
}

// releaseAll returns the locks that are left.
func (s *succession) releaseAll(ctx context.Context, locks []string) (left []string) {
	for batch := range slices.Chunk(locks, releasesAtOnce) {
		var calls sync.WaitGroup
		var done [releasesAtOnce]bool
		for i, lock := range batch {
			calls.Go(func() { done[i] = s.release(ctx, lock) })
		}
		calls.Wait()
		for i, lock := range batch {
			if !done[i] {
				left = append(left, lock)
			}
		}
	}
	return left
}

// release reports whether the process neither holds the lock nor waits for it.
func (s *succession) release(ctx context.Context, name string) (done bool) {
	lock, err := s.locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: name, IncludeWaiters: true})
	if err != nil {
		return errors.Is(err, client.ErrLockNotFound)
	}
	if s.holds(lock) {
		if _, err := s.locks.Release(ctx, &client.ReleaseRequest{LockID: name, ClientID: lock.OwnerID, Version: lock.Version}); err != nil {
			return false
		}
		s.tell(ctx, lock)
	}
	return !s.waitsFor(lock)
}

// tell writes to the log and the history. For the log, it only counts items, because there may be thousands.
func (s *succession) tell(ctx context.Context, lock *client.LockInfo) {
	switch {
	case grouprecord.IsItemLock(lock.LockID):
		s.releasedItems.Add(1)
	case grouprecord.IsRecord(lock):
		s.in.log.Info("removed an instance whose process has ended from its group", "group", grouprecord.GroupOf(lock.LockID), "id", grouprecord.IDOf(lock))
	default:
		s.in.log.Info("released the lock of a leader whose process has ended", "lock", lock.LockID, "holder", lock.OwnerID, "token", lock.Version)
	}
	if !grouprecord.IsRecord(lock) || s.releasedInGroups.Add(1) <= groupEvents {
		loss := &pb.Loss{ReleasedLockId: lock.LockID, Holder: lock.OwnerID, Token: lock.Version}
		_ = s.in.Backend().Report(ctx, &pb.ReportRequest{Losses: []*pb.Loss{loss}}) // the history is best effort
	}
}

func (s *succession) holds(lock *client.LockInfo) bool { return strings.Contains(lock.OwnerID, s.life) }

func (s *succession) waitsFor(lock *client.LockInfo) bool {
	return slices.ContainsFunc(lock.WaitersInfo, func(w *client.WaiterInfo) bool { return strings.Contains(w.ClientID, s.life) })
}
