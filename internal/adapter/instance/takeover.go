package instance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/adapter/logstate"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/cluster/autopilot"
	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/cluster/mandate"
	"github.com/raftlock/raftlock/internal/cluster/workcopy"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// A takeover is a live recovery by one instance. The arbiter's compare-and-swap replaces the
// promises of the others: they can get no mandate afterwards, and follow the new leader.

const (
	// claimTries is how often an instance asks whether its takeover was written.
	claimTries = 5
	// closeLimit is how long a voter that has stopped tries to mark the record as closed.
	closeLimit = 3 * time.Second
)

// tryTakeover begins a generation if the rules allow it. Otherwise it notes what the instance waits for.
func (a *arbitration) tryTakeover(read *mandate.Record, version string, at position) error {
	k := a.currentState()
	c := mandate.Candidate{Known: k.arbiter.known, Unchanged: a.watch.Unchanged, Interval: a.renewalInterval(), KnowsCluster: k.KnowsCluster}
	if at.alone && read != nil && read.Generation == k.Generation {
		c.Alone, _ = inTurn(a.Instance, func() (uint64, error) { return a.ownNode(), nil }) // 0 if the instance has ended
	}
	reason, obstacle := mandate.MayTakeOver(read, c)
	var asked []autopilot.Survivor
	fresh := a.freshRecord(bootstrap.RandomID())
	fresh.Longest.TTL = a.cfg.InitPause
	switch {
	case obstacle != nil:
	case !chans.IsClosed(a.unique), k.closing && (k.seat == nil || reason == mandate.WasClosed):
		obstacle = errors.New("this instance is starting or stopping")
	case reason != mandate.LastOfTwo:
		record := &fresh
		if reason != mandate.Bootstrap {
			record = k.arbiter.known
		}
		asked = a.findSurvivors()
		obstacle = mandate.Yields(k.ID, reason, record, asked)
	}
	if a.update(func(k *knowledge) { k.arbiter.obstacle = obstacle }); obstacle != nil {
		return nil
	}
	from, err := inTurn(a.Instance, a.stopForTakeover)
	if err != nil || from == nil {
		return err
	}
	began := mandate.Takeover{Reason: reason, Instance: a.Name(), At: time.Now().UTC(), FromLog: from.log.Index != 0}
	next := mandate.Successor(read, k.arbiter.known, fresh, &mandate.Claim{Takeover: began, Index: from.log.Index, Left: from.survey, Random: bootstrap.RandomID()})
	next.Work = mandate.NewestWork(next.Work, asked)
	if reason == mandate.LastOfTwo && from.node != c.Alone || next.Generation > fsm.MaxTokenFloor {
		err = errors.New("this instance has changed its role, or the recorded tokens are out of range")
	} else {
		err = a.claim(version, &next)
	}
	if err != nil {
		a.watch.Failed(3 * c.Interval) // an arbiter that takes no writes has kept the cluster from renewing, too
	}
	_, ended := inTurn(a.Instance, func() (bool, error) { return true, a.finishTakeover(from, &next, err == nil) })
	return errors.Join(err, ended)
}

// ownNode is the raft id of the running or stopped node; 0 if there is none.
func (in *Instance) ownNode() uint64 {
	if s := in.currentSeat(); s != nil {
		return s.identity().Incarnation
	}
	return in.stoppedNode
}

// remains is what a generation would begin with.
type remains struct {
	attempt uint64 // changes if the instance follows a leader, or an operator's recovery
	stopped bool   // its node ran before
	node    uint64
	log     autopilot.Log
	survey  fsm.Survey
}

// stopForTakeover stops the node, so that its log no longer changes. It returns nil if a leader has appeared.
func (in *Instance) stopForTakeover() (*remains, error) {
	k := in.currentState()
	if in.knowsLeader(&k) {
		return nil, nil
	}
	from := &remains{stopped: k.seat != nil}
	err := in.readFormerLog()
	if err == nil && from.stopped {
		err = in.promise(bootstrap.RandomID())
	}
	if err != nil {
		return nil, fmt.Errorf("take over: %w", err)
	}
	from.attempt, from.node, from.log = in.stored.Recovery.ID, in.stoppedNode, in.stoppedLog
	if from.log.Index == 0 {
		return from, nil
	}
	s, err := in.readLog()
	if err != nil {
		return nil, fmt.Errorf("take over: %w", err)
	}
	from.survey = surveyOf(s)
	return from, nil
}

func (in *Instance) readLog() (s *logstate.State, _ error) {
	err := in.withStorage(func(disk raftlock.Storage) (err error) {
		s, _, err = logstate.Read(disk)
		return err
	})
	return s, err
}

func surveyOf(s *logstate.State) fsm.Survey {
	return s.Table.View().Survey(s.Table.Now(), replica.IsRecord)
}

// claim writes a generation's first record, and finds out what has come of a write without an answer.
// After an error, nobody installs that generation. If its record still lands, it is abandoned.
func (a *arbitration) claim(version string, next *mandate.Record) (err error) {
	for range claimTries {
		if err = a.swap(a.life.Ctx, version, next); err == nil {
			return nil
		}
		switch read, now, failed := a.loadRecord(a.life.Ctx); {
		case failed == nil && read != nil && read.Generation == next.Generation:
			return nil
		case failed == nil && now != version:
			return arbiter.ErrConflict
		}
		_ = a.life.Pause(a.life.Ctx, a.renewalInterval()/3)
	}
	return err
}

// finishTakeover makes this instance the only voter of the generation that it has claimed.
// Without a claim, its node goes on.
func (in *Instance) finishTakeover(from *remains, r *mandate.Record, claimed bool) error {
	k := in.currentState()
	switch {
	case k.Recovery.ID != from.attempt || k.seat != nil || k.Cluster != 0 && k.Cluster != r.Cluster && claimed:
		return nil
	case !claimed && from.stopped:
		if err := in.endRecovery(func(*state) {}); err != nil {
			return err
		}
		return in.resumeSeat()
	case !claimed:
		return nil
	}
	t := r.Began
	log := in.stoppedLog
	if k.Generation == 0 { // a restore gives a log the highest indexes, however old the backup is
		log = autopilot.Log{}
	}
	options := logstate.Options{Now: time.Now(), Pause: &t.Pause, Floor: r.Generation, Records: r.Work.Beyond(log.Term, log.Index)}
	in.update(func(k *knowledge) { k.arbiter.manual, k.arbiter.recovered = mandate.Takeover{}, 0 })
	if err := in.beginGeneration(r.Cluster, r.Generation, options); err != nil {
		return fmt.Errorf("take over: %w", err)
	}
	in.cfg.Audit.Info("takeover", "instance", in.Name(), "cluster", fmt.Sprintf("%016x", r.Cluster), "generation", r.Generation,
		"reason", t.Reason, "pause", t.Pause, "job_records", len(options.Records), "may_have_lost", t.Lost())
	if t.Lost() != "" {
		in.log.Warn("took over the cluster; it grants no locks until the recovery pause ends", "reason", t.Reason, "pause", t.Pause, "may_have_lost", t.Lost())
	}
	return in.openSeat(nil, false)
}

// markClosed lets the next instance start at once, if this one was the only voter. Its node has ended.
func (in *Instance) markClosed() error {
	k := in.currentState()
	if k.Generation == 0 || k.seat == nil || !k.closing || in.Err() != nil {
		return nil
	}
	if !chans.IsClosed(k.seat.node.Done()) {
		return errors.New("the node has not stopped in time")
	}
	s, err := in.readLog()
	if err != nil {
		return err
	}
	if own := s.Header.Members.ByNode(k.seat.identity().Incarnation); own == nil || !own.Voter || s.Header.Members.Voters() != 1 {
		return nil
	}
	left := surveyOf(s)
	closed := mandate.Closed{Node: k.seat.identity().Incarnation, Pause: time.Duration(max(left.Lease, left.Pause))}
	ctx, cancel := context.WithTimeout(context.Background(), in.stretch(closeLimit))
	defer cancel()
	for err = arbiter.ErrConflict; errors.Is(err, arbiter.ErrConflict) && ctx.Err() == nil; {
		read, version, failed := in.loadRecord(ctx)
		if failed != nil {
			return failed
		}
		next, own := mandate.Renewable(read, in.member(&k), in.freshRecord(k.Cluster))
		if !own {
			return nil
		}
		next.Closed, next.Pair = closed, mandate.Pair{}
		next.Tokens = max(next.Tokens, s.Table.LastToken(), int64(s.Header.Index))
		next.Work = workcopy.Of(s.Header.Term, s.Header.Index, left.Records)
		err = in.swap(ctx, version, &next)
	}
	if err == nil {
		in.cfg.Audit.Info("arbiter", "instance", in.Name(), "event", "closed", "next_pause", closed.Pause)
	}
	return err
}

// mayCloseAlone reports whether the only voter has no reason to wait for a successor: no instance
// could become one, and the arbiter can keep all that matters.
func (in *Instance) mayCloseAlone(ctx context.Context) bool {
	k := in.currentState()
	r := k.arbiter.known
	if !k.resigns || k.seat == nil || r == nil || r.Off || r.Work.LeftOut > 0 || k.arbiter.failure != nil {
		return false
	}
	// A voter that was just removed must hear of that, or it would wait for its own timeout.
	if len(k.view.Seats) != 1 || slices.ContainsFunc(in.contacts(), func(c contact) bool { return c.Node != 0 || !c.Closing }) {
		return false
	}
	left, err := k.seat.survey(ctx)
	return err == nil && left.Lease == 0
}

// unsavedWork is for an instance that takes over, although this one has the better log.
func (in *Instance) unsavedWork(k *knowledge, log *autopilot.Log) *workcopy.Copy {
	if !k.arbiter.unreadable || k.seat == nil || log.Index == 0 || in.knowsLeader(k) {
		return nil
	}
	left, err := k.seat.survey(in.life.Ctx)
	if err != nil {
		return nil
	}
	return new(workcopy.Of(log.Term, log.Index, left.Records))
}

func (s *seat) survey(ctx context.Context) (fsm.Survey, error) {
	type table struct {
		view fsm.View
		now  command.Time
	}
	t, err := loop.Look(ctx, s.loop, func(r *replica.Replica) table { return table{r.Table().View(), r.EstimatedTime()} })
	if err != nil {
		return fsm.Survey{}, err
	}
	return t.view.Survey(t.now, replica.IsRecord), nil
}
