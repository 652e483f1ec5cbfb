package nodebackend

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/pb"
)

// What a member knows of itself: Health, GetStatus, GetBackoffAdvice. Only
// GetStatus with IncludeMembers, and advice for a held lock, ask other members. GetStatus
// may first wait a moment for the leader: see ordered.go.

// GetBackoffAdvice advises by this member's own table, which may be a moment behind the leader's.
// So may its cluster time, and the advice must not outlast the grant. So it asks a leader what is left.
func (c *Backend) GetBackoffAdvice(ctx context.Context, req *client.BackoffAdviceRequest) (*client.BackoffAdvice, error) {
	const op = "GetBackoffAdvice"
	req, missing := input.Present(req)
	if f := failure.Faulty(pb.ErrorCode_INVALID_ARGUMENT, cmp.Or(missing, input.ID("lock_id", req.LockID))); f != nil {
		return nil, ErrorOf(op, f, nil)
	}
	id := req.LockID
	rep, err := c.lookFor(ctx, op, func(r *replica.Replica) (rep replica.Reply) {
		rep.Result.Lock, rep.Now, rep.Usual = r.Table().Peek(id), r.EstimatedTime(), r.Table().UsualHold(id)
		return rep
	})
	if err != nil {
		return nil, err
	}
	if rep.Result.Lock.Held() && c.IsConnected() {
		ctx, cancel := c.Clock().WithTimeout(ctx, c.member.cfg.ElectionTimeout)
		defer cancel()
		if read, err := c.read(ctx, op, query{kind: replica.ReadIndex}); err == nil { // otherwise the estimate must do
			rep.Now = read.Now
		}
	}
	rep.Remaining = command.Span(max(0, rep.Result.Lock.End-rep.Now))
	return adviceFor(&rep.Result.Lock, &rep), nil
}

// GetStatus says what this member knows now.
func (c *Backend) GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error) {
	const op = "GetStatus"
	if req == nil {
		return nil, ErrorOf(op, failure.NilRequest, nil)
	}
	if why := c.member.loop.WhyNotRunning(); why != "" && !c.isClosed() {
		return &client.ClusterStatus{
			RaftStatus: &client.RaftStatus{NodeID: c.member.cfg.Name}, LockStats: &client.LockManagerStats{}, Health: c.member.notStarted(why),
		}, nil
	}
	c.catchUpIf(ctx, statusPatience, mayLackRelease)
	var members []*client.MemberStatus
	if req.IncludeMembers { // first, so that the rest is not a second old
		roster, err := c.lookFor(ctx, op, (*replica.Replica).KnownMembers)
		if err != nil {
			return nil, err
		}
		if members = c.member.members(ctx, roster); ctx.Err() != nil {
			return nil, ErrorOf(op, failure.EndedBy(ctx.Err(), failure.OutcomeNotProposed), ctx.Err())
		}
		c = c.runningOn()
	}
	details := req.IncludeReplicationDetails
	return c.lookFor(ctx, op, func(r *replica.Replica) *client.ClusterStatus {
		status := &client.ClusterStatus{
			RaftStatus: c.member.raftStatus(r), LockStats: lockStats(r), Health: c.member.health(r), Members: members,
		}
		if details {
			status.RaftStatus.Replication = replication(r)
		}
		return status
	})
}

// Health says whether this member can serve now. When it cannot, the error is
// around client.ErrUnavailable and the status says NOT_SERVING.
func (c *Backend) Health(ctx context.Context, req *client.HealthRequest) (*client.HealthStatus, error) {
	const op = "Health"
	if req == nil {
		return nil, ErrorOf(op, failure.NilRequest, nil)
	}
	var health *client.HealthStatus
	if why := c.member.loop.WhyNotRunning(); why != "" && !c.isClosed() {
		health = c.member.notStarted(why)
	} else if seen, err := c.lookFor(ctx, op, c.member.health); err == nil {
		health = seen
	} else {
		return &client.HealthStatus{Status: client.HealthStatusNotServing, Message: err.Error()}, err
	}
	if health.Status == client.HealthStatusServing {
		return health, nil
	}
	f := failure.New(pb.ErrorCode_UNAVAILABLE, failure.OutcomeNotProposed, "%s", health.Message)
	return health, ErrorOf(op, f, fmt.Errorf("%s", health.Message))
}

// lookFor looks at the replica for a call. see may run after the call has returned, so it
// must not read the caller's request.
func (c *Backend) lookFor[T any](ctx context.Context, op string, see func(*replica.Replica) T) (T, error) {
	var none T
	if c.isClosed() {
		return none, ErrorOf(op, failure.ClientClosed, nil)
	}
	if f, err := c.member.loop.AwaitRunning(ctx); f != nil {
		return none, ErrorOf(op, f, err)
	}
	seen, err := c.member.loop.Look(ctx, see)
	switch {
	case err == nil:
		return seen, nil
	case ctx.Err() != nil:
		return none, ErrorOf(op, failure.EndedBy(ctx.Err(), failure.OutcomeNotProposed), ctx.Err())
	default:
		return none, ErrorOf(op, failure.MemberGone, nil)
	}
}

// notStarted is the health of a member that waits for its first start.
func (m *Member) notStarted(why string) *client.HealthStatus {
	now, warning := m.life.Clock.Now(), statustext.Join(m.suspects()...)
	return &client.HealthStatus{
		Status: client.HealthStatusNotServing, Message: statustext.Join(why, warning), Warning: warning, Uptime: now.Sub(m.started), LastHealthCheckAt: now,
	}
}

func roleName(role raft.StateType) string {
	switch role {
	case raft.StateLeader:
		return "Leader"
	case raft.StateFollower:
		return "Follower"
	}
	return "Candidate"
}

func (m *Member) health(r *replica.Replica) *client.HealthStatus {
	_, address := m.cfg.Leader()
	now, st, table := m.life.Clock.Now(), r.Status(), r.Table()
	health := &client.HealthStatus{
		Status:              client.HealthStatusServing,
		Message:             "serving",
		IsRaftLeader:        st.Leads(),
		RaftLeaderAddress:   address,
		RaftTerm:            st.Term,
		RaftLastApplied:     st.Applied,
		CurrentActiveLocks:  int32(table.HeldCount()),
		CurrentTotalWaiters: int32(table.WaiterCount()),
		Uptime:              now.Sub(m.started),
		LastHealthCheckAt:   now,
	}
	if why := m.notServing(&st); why != "" {
		health.Status, health.Message = client.HealthStatusNotServing, why
	}
	if left, paused := r.Pause(); paused {
		health.PauseLeft = max(left, time.Millisecond) // its expiry may not be applied yet
	}
	health.Warning = statustext.Join(append(pauseNote(r), m.suspects()...)...)
	health.Message = statustext.Join(health.Message, health.Warning)
	return health
}

// pauseNote says so if a recovered cluster grants nothing yet. It serves all the same:
// holders must reach it to renew.
func pauseNote(r *replica.Replica) []string {
	if left, paused := r.Pause(); paused {
		return []string{failure.PauseNote(left)}
	}
	return nil
}

// suspects returns the warning about clients that should perhaps be members, if there is one.
func (m *Member) suspects() []string {
	if m.cfg.Suspects != nil {
		if text := m.cfg.Suspects(); text != "" {
			return []string{text}
		}
	}
	return nil
}

func (m *Member) notServing(st *replica.Status) string {
	switch {
	case !m.loop.IsReady():
		return "this member has not caught up yet"
	case st.DiskHangs:
		return "the disk does not answer: a write has not ended for more than two election time-outs"
	case st.Lead == 0:
		return "no leader is known"
	case st.Leads() && !st.Serving:
		return "this member is about to lead"
	case !st.Leads() && !st.ReachesLeader:
		return "the leader cannot be reached"
	}
	return ""
}

func (m *Member) raftStatus(r *replica.Replica) *client.RaftStatus {
	st := r.Status()
	first, lastIndex, lastTerm := r.LogRange()
	return &client.RaftStatus{
		NodeID:        m.cfg.Name,
		Role:          roleName(st.Role),
		Term:          st.Term,
		LeaderID:      r.NameOf(st.Lead),
		LastLogIndex:  lastIndex,
		LastLogTerm:   lastTerm,
		CommitIndex:   st.Commit,
		LastApplied:   st.Applied,
		SnapshotIndex: first.GetIndex(),
		SnapshotTerm:  first.GetTerm(),
	}
}

// lockStats counts over the table as it is, and over the last minute.
func lockStats(r *replica.Replica) *client.LockManagerStats {
	last, over := r.LastMinute()
	table := r.Table()
	stats := &client.LockManagerStats{
		ActiveLocksCount:         int32(table.HeldCount()),
		TotalWaitersCount:        int32(table.WaiterCount()),
		ContestedLocksCount:      int32(table.ContestedCount()),
		AcquisitionRatePerSecond: float64(last.Granted) / over.Seconds(),
		ReleaseRatePerSecond:     float64(last.Ended-last.Expired) / over.Seconds(),
		ExpiredLocksLastPeriod:   int32(min(last.Expired, 1<<31-1)),
	}
	if last.Ended > 0 {
		stats.AverageHoldDuration = time.Duration(last.Held/float64(last.Ended)) * time.Microsecond
	}
	return stats
}

// replication is how far the peers have come, as a leader knows; nil elsewhere.
func replication(r *replica.Replica) map[string]*client.PeerState {
	st := r.Status()
	if !st.Leads() {
		return nil
	}
	states := map[string]*client.PeerState{}
	for _, p := range r.Progress() {
		states[st.Roster.NameOf(p.Node)] = &client.PeerState{
			NextIndex: p.Next, MatchIndex: p.Match, ReplicationLag: p.Lag,
			SnapshotInProgress: p.GetsSnapshot, IsActive: p.Active, LastActiveAt: p.LastHeard,
		}
	}
	return states
}
