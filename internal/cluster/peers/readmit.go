package peers

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// A member with an empty disk must not vote under its old id. But a majority can empty its
// place, as for an operator's ReplaceMember. It then joins under a new id.

// readmitPause is how long a leader waits before it readmits a name again. Without it, a member
// that crashes in a loop without a volume would get snapshot after snapshot.
const readmitPause = time.Minute

// readmissions are those that this member has made as the leader.
type readmissions struct {
	mu   sync.Mutex // held during one; nobody waits for it
	last map[string]time.Time
}

// readmit answers a known name with an empty disk. The answer always makes it ask again.
func (p *Peers) readmit(theirs *startup.Hello) (*startup.Refusal, error) {
	why := cmp.Or(p.emptyPlace(theirs), errors.New("it may join now"))
	refused := fmt.Errorf("%w: member %q waits to be readmitted with an empty data directory: %v", startup.ErrTooEarly, theirs.Name, why)
	return &startup.Refusal{Text: refused.Error(), Vacant: true}, refused
}

func (p *Peers) emptyPlace(theirs *startup.Hello) error {
	made, now := &p.readmissions, p.life.Clock.Now()
	if !made.mu.TryLock() {
		return errors.New("another readmission is under way")
	}
	defer made.mu.Unlock()
	maps.DeleteFunc(made.last, func(_ string, at time.Time) bool { return now.Sub(at) >= readmitPause })
	if _, recent := made.last[theirs.Name]; recent {
		return fmt.Errorf("it has lost its data twice within %v: check its volume", readmitPause)
	}
	ctx, cancel := p.life.Clock.WithTimeout(p.life.Ctx, runqueue.Stretch(admitLimit))
	defer cancel()
	// The tenancy is read before the dial, so a late request cannot replace a later member.
	seen, err := p.loop.Look(ctx, (*replica.Replica).Contacts)
	if err != nil {
		return err
	}
	place, err := lostPlace(seen, theirs, made.last)
	if err == nil {
		err = p.stillWaits(ctx, theirs)
	}
	if err != nil {
		return err
	}
	replace := membership.Change{Kind: membership.Replace, Name: place.Name, Since: place.Since}
	if f, _ := p.loop.ChangeMembers(ctx, &membership.Request{Change: replace, Term: seen.Term}); f != nil { // f says why ctx has ended
		return errors.New(f.Message)
	}
	made.last[place.Name] = now
	p.cfg.Recorder.Readmitted()
	p.life.Logger.Warn("readmitting a member that lost its data; check that its volume is persistent", "peer", place.Name)
	return nil
}

// lostPlace returns the place that a leader may empty for a newcomer now.
func lostPlace(seen replica.Contacts, theirs *startup.Hello, recent map[string]time.Time) (*membership.Member, error) {
	place := seen.Roster.Find(theirs.Name)
	switch {
	case !seen.Leads:
		return nil, errors.New("the leader decides, so it needs Readmit, and InitialCluster must name it")
	case place == nil || place.Node == 0 || place.Incarnation == theirs.Incarnation:
		return nil, errors.New("its membership has just changed")
	case !seen.Settled || seen.Heard[place.Node]:
		return nil, errors.New("a member with the old data directory may still run")
	}
	for _, m := range seen.Roster.Members {
		if _, coming := recent[m.Name]; !m.Voter && (coming || seen.Heard[m.Node]) {
			return nil, fmt.Errorf("member %q must catch up first", m.Name)
		}
	}
	return place, nil
}
