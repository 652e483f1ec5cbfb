package schedule

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

const (
	// recordOwner is the ClientID of all records, so that any instance can renew and release them.
	recordOwner = input.JobOwner
	recordTTL   = 31 * 24 * time.Hour
)

// errNoRecord means that a job is new.
var errNoRecord = errors.New("the job has no record")

// store reads and writes the records and controls of one job, by the rules of package jobrecord.
type store struct {
	client client.RaftLockClient
	job    string
	ttl    time.Duration // recordTTL, or the cluster's longest TTL
	known  jobrecord.Job // as last read or written
}

// renewEvery is how often load must be called to keep the record.
func (s *store) renewEvery() time.Duration {
	return max(s.ttl/64, min(s.ttl/4, time.Minute))
}

// locks lists what is stored of the job. It asks for a small page first, which never waits for other listings.
func (s *store) locks(ctx context.Context) ([]*client.LockInfo, error) {
	res, err := s.client.GetLocks(ctx, &client.GetLocksRequest{Filter: jobrecord.Filter(s.job), Limit: input.SmallPage})
	if err == nil && res != nil && res.HasMore {
		res, err = s.client.GetLocks(ctx, &client.GetLocksRequest{Filter: jobrecord.Filter(s.job)})
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the record: %w", err)
	case res == nil: // from another implementation of the interface
		return nil, nil
	}
	// The pattern counts characters and JobOf bytes, so a match can belong to another job.
	return slices.DeleteFunc(res.Locks, func(l *client.LockInfo) bool {
		return l == nil || jobrecord.JobOf(l.LockID) != s.job || !jobrecord.StoresState(l)
	}), nil
}

// read brings known up to date, and writes nothing.
func (s *store) read(ctx context.Context) error {
	locks, err := s.locks(ctx)
	if err != nil {
		return err
	}
	var job jobrecord.Job
	for _, lock := range locks {
		if err := job.Add(lock); err != nil {
			return err
		}
	}
	if s.known = job; len(job.Records) == 0 {
		return errNoRecord
	}
	return nil
}

// load returns the record that counts. It renews that and the controls that count, if they have aged.
// That also keeps one whose writer never heard of its grant, which the cluster would end after 2 s.
func (s *store) load(ctx context.Context) (jobrecord.Record, error) {
	if err := s.read(ctx); err != nil {
		return jobrecord.Record{}, err
	}
	r := s.known.Record()
	err := s.renew(ctx, r.Grant, func() error { return s.save(ctx, jobrecord.NewLock(s.job), r) })
	for _, kind := range []jobrecord.Kind{jobrecord.Pause, jobrecord.Request, jobrecord.Manual} {
		// A request must not outlast its result, or it would run again.
		if c := s.known.Control(kind); err == nil && c.Serial != 0 && (kind != jobrecord.Request || s.known.IsRequested()) {
			err = s.renew(ctx, c.Grant, func() error { return s.saveControl(ctx, jobrecord.NewControlLock(s.job, kind), c) })
		}
	}
	return r, err
}

// renew calls saveCopy for a grant that has just ended, or belongs to another identity.
func (s *store) renew(ctx context.Context, g jobrecord.Grant, saveCopy func() error) error {
	if g.Expires.Sub(clientenv.Clock(s.client).Now()) > s.ttl-s.renewEvery()/2 {
		return nil
	}
	_, err := s.client.Renew(ctx, &client.RenewRequest{LockID: g.Lock, ClientID: recordOwner, Version: g.Token, NewTTL: s.ttl})
	switch {
	case err == nil:
		return nil
	case s.lowerTTL(err):
		return s.renew(ctx, g, saveCopy)
	case isNotOurs(err):
		return saveCopy()
	}
	return fmt.Errorf("renew the record: %w", err)
}

func isNotOurs(err error) bool {
	return errors.Is(err, client.ErrNotLockOwner) || errors.Is(err, client.ErrVersionMismatch) || errors.Is(err, client.ErrLockNotFound)
}

// save writes a record as a new lock, and then releases its predecessors. After an error, it
// may be repeated with the same lock.
func (s *store) save(ctx context.Context, lock string, r jobrecord.Record) (err error) {
	if r.Grant, err = s.write(ctx, lock, r.Metadata()); err != nil {
		return err
	}
	for _, old := range s.known.Records {
		if jobrecord.Compare(old, r) < 0 {
			s.release(ctx, old.Grant)
		}
	}
	s.known.Records = []jobrecord.Record{r}
	return nil
}

// saveControl is save for a control.
func (s *store) saveControl(ctx context.Context, lock string, c jobrecord.Control) (err error) {
	if c.Grant, err = s.write(ctx, lock, c.Metadata()); err != nil {
		return err
	}
	for _, old := range s.known.Controls {
		if c.Supersedes(old) {
			s.release(ctx, old.Grant)
		}
	}
	s.known.Controls = append(slices.DeleteFunc(s.known.Controls, c.Supersedes), c)
	return nil
}

// write sends no RequestID: a call with one is withdrawn when it is cancelled.
func (s *store) write(ctx context.Context, lock string, metadata map[string]string) (jobrecord.Grant, error) {
	res, err := s.client.Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: recordOwner, TTL: s.ttl, Metadata: metadata})
	if s.lowerTTL(err) {
		return s.write(ctx, lock, metadata)
	}
	if err != nil {
		return jobrecord.Grant{}, fmt.Errorf("write the record: %w", err)
	}
	return jobrecord.Grant{Lock: lock, Token: res.Lock.Version, Written: res.Lock.AcquiredAt, Expires: res.Lock.ExpiresAt}, nil
}

// release ignores errors. A superseded lock that stays does no harm, and the next writer finds it.
func (s *store) release(ctx context.Context, g jobrecord.Grant) {
	_, _ = s.client.Release(ctx, &client.ReleaseRequest{LockID: g.Lock, ClientID: recordOwner, Version: g.Token})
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
