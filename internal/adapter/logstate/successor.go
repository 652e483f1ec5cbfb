package logstate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

const (
	// DefaultPause is the default of raftlock.Limits.MaxTTL. A data directory does not
	// record the limits, and a grant that the survivor has not heard of may have any TTL.
	DefaultPause = 31 * 24 * time.Hour

	tokenLead, maxToken = fsm.TokenLead, fsm.MaxTokenFloor
	// indexSpread is what the clock adds to an index in a second.
	indexSpread = uint64(time.Second / time.Microsecond)
)

// Options are the operator's decisions.
type Options struct {
	// Now is the wall clock.
	Now time.Time
	// Pause is how long the new cluster grants nothing. nil means the longest TTL that may stand.
	Pause *time.Duration
	// TokenAbove is a token that is known to have been given, or 0.
	TokenAbove int64
	// Floor, unless it is 0, replaces the floor of tokens and indexes that Now and TokenAbove would
	// give. An arbiter knows it, and needs no lead of a day over the last token.
	Floor int64
	// Records are newer than the log. A table without a log begins at the cluster time RecordsAt, so that they keep their ends.
	Records   []fsm.Record
	RecordsAt command.Time
	// Remaining, unless it is nil, names the records that still existed after the log's end. The log's others are removed.
	Remaining map[string]bool
	// Reserved are single locks that wait for longer than Pause.
	Reserved map[string]time.Duration
	// Leases is what becomes of those in the log.
	Leases fsm.Fate
	// Grants, unless it is nil, has those with which the old cluster has stopped, at least Elapsed ago. They go on.
	Grants  *State
	Elapsed time.Duration
	// DryRun only reports. Reading a directory still repairs a torn log, as a start does.
	DryRun bool
}

// Report says what was known of the old cluster, and how the new one begins.
type Report struct {
	Name   string   // the member that the directory belongs to
	Others []string // members that must come with empty directories

	Index, Term uint64        // of the last known entry
	LastWrite   time.Time     // by its leader's clock; zero if that is not known
	LongestTTL  time.Duration // in the log since the last snapshot, without the periods of client.Once
	Held        int           // locks
	DueJobs     DueJobs       // only of a restore

	Pause      time.Duration
	TokenFloor int64 // all new tokens are greater
	// ClockIsBehind: Options.Now is before something that the old cluster did.
	ClockIsBehind bool
}

// Successor is the first state of the new cluster, whose only voter is this member.
func (s *State) Successor(name string, self storage.MemberID, o Options) (*State, Report, error) {
	switch {
	case o.Pause != nil && *o.Pause < 0:
		return nil, Report{}, fmt.Errorf("the pause %v is negative", *o.Pause)
	case o.TokenAbove > maxToken || o.Now.UnixMicro() > maxToken:
		return nil, Report{}, fmt.Errorf("the token or the system clock is out of range: tokens would begin above %d", maxToken)
	}
	r := Report{
		Name: name, Index: s.Header.Index, Term: s.Header.Term, LongestTTL: s.Traces.LongestTTL, Pause: max(DefaultPause, s.Traces.LongestTTL),
	}
	if o.Pause != nil {
		r.Pause = *o.Pause
	}
	if s.Traces.Wall != 0 {
		r.LastWrite = time.UnixMicro(s.Traces.Wall)
	}
	r.TokenFloor, r.ClockIsBehind = tokenFloor(o.Now.UnixMicro(), s.Traces.Wall, max(s.Table.LastToken(), o.TokenAbove))
	if o.Floor != 0 {
		r.TokenFloor, r.ClockIsBehind = o.Floor, false
	}

	// Of two rosters, the one with the higher index counts. A log grows more slowly than the
	// clock's microseconds, so this index is above all that the survivor has not heard of.
	index := max(uint64(r.TokenFloor), s.Header.Index+1)
	if r.ClockIsBehind {
		// The floor is not from this clock, so another survivor may have the same. If both are
		// recovered by mistake, one ends only if their indexes differ.
		index += self.NodeID % indexSpread
		// An interrupted recovery may have left its record in the log. A log that names one
		// index with two terms cannot be read.
		index += s.term
	}
	// A later recovery compares logs by their terms. Elections are rarer than the clock's seconds,
	// so this term is above that of any log from before.
	term := max(s.term+1, uint64(r.TokenFloor)/indexSpread)
	fsm.BeginAt(s.Table, s.Header.Format, o.RecordsAt, o.Now.UnixMicro())
	s.forgetRemoved(&o)
	fsm.Remember(s.Table, s.Header.Format, o.Records, o.Now.UnixMicro())
	next := &State{Table: s.Table.Recovered(r.TokenFloor, o.Leases, replica.IsRecord), Header: snapshot.Header{
		Format: s.Header.Format, Cluster: s.Header.Cluster, Index: index, Term: term,
		Conf: snapshot.Conf{Voters: []uint64{self.NodeID}},
	}}
	if o.Leases == fsm.InDoubt && next.Table.HeldCount() > 0 {
		next.Header.Format = max(next.Header.Format, command.Doubts)
	}
	next.restoreGrants(&o)
	fsm.Reserve(next.Table, s.Header.Format, o.Reserved, o.Now.UnixMicro())
	next.Header.Members, r.Others = vacated(&s.Header.Members, name, self, index)
	r.Held = next.Table.HeldCount()
	if r.Pause > 0 {
		next.pause(r.Pause, o.Now)
	}
	return next, r, nil
}

func (s *State) forgetRemoved(o *Options) {
	if o.Remaining == nil {
		return
	}
	for _, r := range s.Table.View().Records(s.Table.Now(), replica.IsRecord) {
		if !o.Remaining[r.Lock] {
			fsm.Forget(s.Table, s.Header.Format, &r, o.Now.UnixMicro())
		}
	}
}

// tokenFloor returns a number that no token of the old cluster has reached. now and wall are
// clocks in µs: this machine's, and the last known of a leader. token is the greatest known.
//
// Tokens begin at their leader's clock and grow more slowly, so a right clock alone would do.
// The lead covers a clock that is wrong by up to a day. It is not added to the token if the
// clock will do: then a later recovery, from any older state, is above this one.
func tokenFloor(now, wall, token int64) (floor int64, clockIsBehind bool) {
	floor = max(now, wall) + tokenLead
	if floor > token {
		return floor, now < wall
	}
	return token + tokenLead, true
}

// vacated is a roster in which only this member has come. It also returns the other names.
func vacated(old *membership.Roster, name string, self storage.MemberID, index uint64) (next membership.Roster, others []string) {
	next = membership.Roster{Index: index}
	own := membership.Member{Name: name, Since: index, Node: self.NodeID, Incarnation: self.Incarnation, Voter: true}
	for _, m := range old.Members {
		if m.Name == name {
			own.Address = m.Address
			continue
		}
		others = append(others, m.Name)
		next.Members = append(next.Members, membership.Member{Name: m.Name, Since: index, Address: m.Address})
	}
	at, _ := slices.BinarySearch(others, name)
	next.Members = slices.Insert(next.Members, at, own)
	return next, others
}

// pause takes the lock that keeps the cluster from granting. Builds of an older format do
// not know that lock, so the snapshot gets a format that they refuse.
func (s *State) pause(d time.Duration, now time.Time) {
	s.Header.Format = max(s.Header.Format, fsm.PauseFormat)
	fsm.Pause(s.Table, s.Header.Format, command.Span(d), now.UnixMicro())
}

// Install puts the state in place of a storage's log, as a snapshot from a leader would be.
func (s *State) Install(ctx context.Context, disk storage.Storage) error {
	if _, err := fsm.Save(ctx, disk, &s.Header, s.Table.View()); err != nil {
		return err
	}
	return disk.InstallSnapshot(s.Header.Meta(), &raftpb.HardState{Term: new(s.Header.Term), Commit: new(s.Header.Index)})
}
