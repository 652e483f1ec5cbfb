package arbitration

import (
	"errors"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/adapter/logstate"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/join/workcopy"
)

// The only voter stores the grants that are still held with its closed mark, and the takeover of that mark
// restores them. Wherever that fails, the mark's pause still covers them.

// roomForAdmission is kept free in a closed record, for the newcomers that apply for the secret.
const roomForAdmission = 16 << 10

var (
	errGrantsArePublic = errors.New("anybody may read the arbiter's record, which would show their names, owners and metadata")
	errGrantsDoNotFit  = errors.New("they do not fit into the arbiter's record beside the finished work")
	errNoTimeForGrants = errors.New("the arbiter is too slow to store them before this instance ends")
)

// packGrants returns nil if none is held.
func packGrants(final *ending, node uint64, pause time.Duration) (*workcopy.Grants, error) {
	snapshot, err := logstate.SnapshotOfGrants(&final.Work, node)
	if err != nil || snapshot == nil {
		return nil, err
	}
	return workcopy.PackGrants(snapshot, pause)
}

// checkRoom returns why a closed record cannot have the grants in itself, or nil.
func (a *Keeper) checkRoom(r mandate.Record, grants *workcopy.Grants) error {
	if a.isPublic {
		return errGrantsArePublic
	}
	r.Closed.Grants = grants
	sealed, err := r.Seal(a.cfg.Sign)
	if err == nil && len(sealed) > arbiter.MaxRecordBytes-roomForAdmission {
		return errGrantsDoNotFit
	}
	return err
}

// storeGrants returns what a closed record says of the grants. The finished work is saved already.
func (c *closer) storeGrants(r *mandate.Record) (*workcopy.Grants, error) {
	err := c.checkRoom(*r, c.grants)
	switch {
	case err == nil:
		return c.grants, nil
	case !errors.Is(err, errGrantsDoNotFit), !c.hasWorkRows():
		return nil, err
	}
	inRows := c.work.PutGrants(c.grants)
	for !c.work.IsSaved() {
		if !c.time.allows(requestsOfTheMark) {
			return nil, errNoTimeForGrants
		}
		if err := c.time.spend(c.saveOneRow); err != nil {
			return nil, &rowError{err}
		}
	}
	return inRows, nil
}

// rowError is a failed write of the grants, which another try may cure.
type rowError struct{ error }

// loadGrants returns the grants of a closed record that is intact, or nil, and the recovery pause that was left beside them.
func (a *Keeper) loadGrants(r *mandate.Record, work *workcopy.Stored, from *Remains) (grants *logstate.State, pause time.Duration) {
	if from.KeptLog != nil && from.ClosedAs == r.WriteID() {
		return from.KeptLog.Grants(), time.Duration(SurveyOf(from.KeptLog).Pause)
	}
	stored := r.Closed.Grants
	if stored == nil {
		return nil, 0
	}
	snapshot, err := work.SnapshotOf(stored)
	if err == nil {
		grants, err = logstate.ReadSnapshot(snapshot)
	}
	if err != nil {
		a.log.Warn("cannot restore the locks that were held when the last voter stopped; they wait for the rest of their TTLs", "error", err)
	}
	return grants, stored.Pause
}
