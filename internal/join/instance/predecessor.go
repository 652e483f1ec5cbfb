package instance

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// A Life proves the end of one process to the next one in its place, unless it was erased.
// Its methods are not called concurrently, and do nothing after the first Erase or Close.
type Life interface {
	// ID is random. client.Lead puts it into its ClientID.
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

// endLives erases this instance's life, also after a failure, because its process may go on, and with it a leader's work.
func (in *Instance) endLives() (err error) {
	if in.cfg.Life != nil {
		err = in.cfg.Life.Erase()
	}
	for _, ended := range in.cfg.Predecessors {
		err = errors.Join(err, ended.Close())
	}
	return err
}

// succeedPredecessors releases, in the background, what the ended processes still lead.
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

// succession releases the leads of one ended process, by ordinary calls.
type succession struct {
	in    *Instance
	locks client.Client
	life  string

	isListed bool
	open     []string // the locks that the process holds or waits for
}

// run reports whether nothing is left. A waiter of the process may be granted next, so it lasts while one is queued.
func (s *succession) run(ctx context.Context) (done bool) {
	for {
		if k := s.in.currentState(); s.in.knowsLeader(&k) {
			s.isListed = s.isListed || s.list(ctx) == nil
			s.open = slices.DeleteFunc(s.open, func(lock string) bool { return s.release(ctx, lock) })
		}
		if s.isListed && len(s.open) == 0 {
			return true
		}
		if s.in.life.Pause(ctx, s.in.interval) != nil {
			return false
		}
	}
}

func (s *succession) list(ctx context.Context) error {
	filter := &client.LockFilter{OnlyHeld: true, MetadataFilter: map[string]string{input.LeadKey: "true"}}
	found, err := s.locks.GetLocks(ctx, &client.GetLocksRequest{Filter: filter, IncludeWaiters: true})
	if err != nil {
		return err
	}
	for _, lock := range found.Locks {
		if s.holds(lock) || s.waitsFor(lock) {
			s.open = append(s.open, lock.LockID)
		}
	}
	return nil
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
		s.in.log.Info("released the lock of a leader whose process has ended", "lock", name, "holder", lock.OwnerID, "token", lock.Version)
		loss := &pb.Loss{ReleasedLockId: name, Holder: lock.OwnerID, Token: lock.Version}
		_ = s.in.Backend().Report(ctx, &pb.ReportRequest{Losses: []*pb.Loss{loss}}) // the history is best effort
	}
	return !s.waitsFor(lock)
}

func (s *succession) holds(lock *client.LockInfo) bool { return strings.Contains(lock.OwnerID, s.life) }

func (s *succession) waitsFor(lock *client.LockInfo) bool {
	return slices.ContainsFunc(lock.WaitersInfo, func(w *client.WaiterInfo) bool { return strings.Contains(w.ClientID, s.life) })
}
