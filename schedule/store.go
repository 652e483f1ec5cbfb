package schedule

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

const (
	// recordOwner is the ClientID of all records, so that any instance can renew and release them.
	recordOwner = "schedule"
	recordTTL   = 31 * 24 * time.Hour
)

// errNoRecord means that a job is new.
var errNoRecord = errors.New("the job has no record")

// store reads and writes the records of one job, by the rules of package jobrecord.
type store struct {
	client client.RaftLockClient
	job    string
	ttl    time.Duration      // recordTTL, or the cluster's longest TTL
	known  []jobrecord.Record // as last read or written
}

// renewEvery is how often load must be called to keep the record.
func (s *store) renewEvery() time.Duration {
	return max(s.ttl/64, min(s.ttl/4, time.Minute))
}

// load returns the record that counts, and renews it if it has aged. That also keeps a record
// whose writer never heard of its grant, which the cluster would end after 2 s.
func (s *store) load(ctx context.Context) (jobrecord.Record, error) {
	var records []jobrecord.Record
	for lock, err := range client.Locks(ctx, s.client, jobrecord.Filter(s.job)) {
		if err != nil {
			return jobrecord.Record{}, fmt.Errorf("read the record: %w", err)
		}
		r, err := jobrecord.Parse(lock)
		if err != nil {
			return r, err
		}
		records = append(records, r)
	}
	if s.known = records; len(records) == 0 {
		return jobrecord.Record{}, errNoRecord
	}
	r := slices.MaxFunc(records, jobrecord.Compare)
	if r.Expires.Sub(clock.Of(s.client).Now()) > s.ttl-s.renewEvery()/2 {
		return r, nil
	}
	return r, s.renew(ctx, r)
}

// renew writes a copy of a record that has just ended, or belongs to another identity.
func (s *store) renew(ctx context.Context, r jobrecord.Record) error {
	_, err := s.client.Renew(ctx, &client.RenewRequest{LockID: r.Lock, ClientID: recordOwner, Version: r.Token, NewTTL: s.ttl})
	switch {
	case err == nil:
		return nil
	case s.lowerTTL(err):
		return s.renew(ctx, r)
	case errors.Is(err, client.ErrNotLockOwner), errors.Is(err, client.ErrVersionMismatch), errors.Is(err, client.ErrLockNotFound):
		return s.save(ctx, jobrecord.NewLock(s.job), r)
	}
	return fmt.Errorf("renew the record: %w", err)
}

// save writes a record as a new lock, and then releases its predecessors. After an error, it
// may be repeated with the same lock. It sends no RequestID: a call with one is withdrawn when it is cancelled.
func (s *store) save(ctx context.Context, lock string, r jobrecord.Record) error {
	res, err := s.client.Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: recordOwner, TTL: s.ttl, Metadata: r.Metadata()})
	if s.lowerTTL(err) {
		return s.save(ctx, lock, r)
	}
	if err != nil {
		return fmt.Errorf("write the record: %w", err)
	}
	r.Lock, r.Token = lock, res.Lock.Version
	for _, old := range s.known {
		if jobrecord.Compare(old, r) < 0 {
			// A record that stays does no harm, and the next writer finds it.
			_, _ = s.client.Release(ctx, &client.ReleaseRequest{LockID: old.Lock, ClientID: recordOwner, Version: old.Token})
		}
	}
	s.known = []jobrecord.Record{r}
	return nil
}

// lowerTTL adopts the limit that the cluster names in err, and reports whether there was one.
func (s *store) lowerTTL(err error) bool {
	e, ok := errors.AsType[*client.ClientError](err)
	if !ok || !errors.Is(err, client.ErrInvalidTTL) {
		return false
	}
	limit, err := time.ParseDuration(e.Details["max"])
	if err != nil || limit <= 0 || limit >= s.ttl {
		return false
	}
	s.ttl = limit
	return true
}
