package client

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/pb"
)

// From the messages of package pb to the types of this package and back. What
// comes from the wire may be anything: nothing here relies on a field being set
// or sensible.

func askTime(t *time.Time) *timestamppb.Timestamp {
	if t == nil {
		return nil
	}
	return timestamppb.New(*t)
}

// lockOf is a grant. Its end counts from the instant before the answered attempt
// was sent: the member knew what was left only later.
func lockOf(g *grpcclient.Grant, sent time.Time) *Lock {
	return &Lock{
		LockID:     g.LockID,
		OwnerID:    g.OwnerID,
		Version:    g.Version,
		AcquiredAt: g.AcquiredAt,
		ExpiresAt:  sent.Add(g.Remaining),
		Metadata:   g.Metadata,
		Floor:      cmp.Or(g.Floor, g.Version), // the published API has no floor
	}
}

// infoOf is a lock as a read that was sent at an instant found it.
func infoOf(l *pb.LockInfo, sent time.Time) *LockInfo {
	info := &LockInfo{
		LockID:         l.GetLockId(),
		OwnerID:        l.GetOwnerId(),
		Version:        l.GetVersion(),
		WaiterCount:    l.GetWaiterCount(),
		Metadata:       maps.Clone(l.GetMetadata()),
		LastModifiedAt: grpcclient.TimeOf(l.GetLastModifiedAt()),
	}
	local := grpcclient.TimeOf
	if info.OwnerID != "" {
		left := grpcclient.DurationOf(l.GetRemaining())
		info.AcquiredAt = grpcclient.TimeOf(l.GetAcquiredAt())
		info.ExpiresAt = sent.Add(left)
		info.HolderCount = max(l.GetHolderCount(), 1)
		local = localClock(l.GetExpiresAt(), left, sent)
	}
	for _, w := range l.GetWaitersInfo() {
		info.WaitersInfo = append(info.WaitersInfo, &WaiterInfo{
			ClientID:   w.GetClientId(),
			EnqueuedAt: grpcclient.TimeOf(w.GetEnqueuedAt()),
			TimeoutAt:  local(w.GetTimeoutAt()),
			Priority:   w.GetPriority(),
			Position:   w.GetPosition(),
			Weight:     max(w.GetWeight(), 1),
			Limit:      max(w.GetLimit(), 1),
			NoStandby:  w.GetNoStandby(),
			Caller:     w.GetCaller(),
		})
	}
	for _, h := range l.GetHolders() {
		info.Holders = append(info.Holders, &HolderInfo{
			ClientID:   h.GetClientId(),
			Version:    h.GetVersion(),
			AcquiredAt: grpcclient.TimeOf(h.GetAcquiredAt()),
			ExpiresAt:  sent.Add(grpcclient.DurationOf(h.GetRemaining())),
			Metadata:   maps.Clone(h.GetMetadata()),
			Weight:     h.GetWeight(),
			Limit:      h.GetLimit(),
		})
	}
	return info
}

// localClock turns the ends in an answer from the member's clock into ours. The
// wire has them as instants of the member's wall clock; that it has the end of
// the grant as such and as what is left of it tells what that clock showed.
func localClock(end *timestamppb.Timestamp, left time.Duration, sent time.Time) func(*timestamppb.Timestamp) time.Time {
	theirs := grpcclient.TimeOf(end)
	if theirs.IsZero() {
		return grpcclient.TimeOf
	}
	theirs = theirs.Add(-left)
	return func(t *timestamppb.Timestamp) time.Time {
		at := grpcclient.TimeOf(t)
		if at.IsZero() {
			return at
		}
		return sent.Add(min(max(at.Sub(theirs), 0), grpcclient.Longest))
	}
}

func adviceOf(a *pb.BackoffAdvice) *BackoffAdvice {
	if a == nil {
		return nil
	}
	return &BackoffAdvice{
		InitialBackoff: grpcclient.DurationOf(a.GetInitialBackoff()),
		MaxBackoff:     grpcclient.DurationOf(a.GetMaxBackoff()),
		Multiplier:     a.GetMultiplier(),
		JitterFactor:   a.GetJitterFactor(),
	}
}

func askFilter(f *LockFilter) *pb.LockFilter {
	if f == nil {
		return nil
	}
	return &pb.LockFilter{
		LockIdPattern:  f.LockIDPattern,
		OwnerIdPattern: f.OwnerIDPattern,
		OnlyHeld:       f.OnlyHeld,
		OnlyContested:  f.OnlyContested,
		ExpiresBefore:  askTime(f.ExpiresBefore),
		ExpiresAfter:   askTime(f.ExpiresAfter),
		MetadataFilter: f.MetadataFilter,
		Wanted:         differences(f.Wanted),
	}
}

// differences is how a message has tokens. Sorted ones take a byte or two each, instead of eight.
func differences(tokens []int64) []int64 {
	steps := slices.Clone(tokens)
	slices.Sort(steps)
	for i := len(steps) - 1; i > 0; i-- {
		steps[i] -= steps[i-1]
	}
	return steps
}

func statusOf(r *pb.GetStatusResponse) *ClusterStatus {
	return &ClusterStatus{
		RaftStatus: raftOf(r.GetRaftStatus()),
		LockStats:  statsOf(r.GetLockStats()),
		Health:     healthOf(r.GetHealth()),
		Members:    membersOf(r.GetMembers()),
	}
}

func membersOf(members []*pb.MemberStatus) (list []*MemberStatus) {
	for _, m := range members {
		list = append(list, &MemberStatus{
			Name: m.GetName(), Role: m.GetRole(), Answers: m.GetAnswers(), Problem: m.GetProblem(), Warnings: m.GetWarnings(),
			LagKnown: m.GetLagKnown(), Lag: m.GetLag(), DiskLatency: m.GetDiskLatency().AsDuration(), Version: m.GetVersion(),
			Conditions: conditionsOf(m.GetConditions()), WarningKinds: m.GetWarningKinds(),
		})
	}
	return list
}

func conditionsOf(c *pb.Conditions) *Conditions {
	if c == nil {
		return nil
	}
	return &Conditions{
		TwoClusters: c.GetTwoClusters(), PendingChange: c.GetPendingChange(), ArbiterFailure: c.GetArbiterFailure(),
		MandateLeft: c.GetMandateLeft().AsDuration(), Paired: c.GetPaired(),
		Transition: c.GetTransition(), PlannedChange: c.GetPlannedChange(), TakeoverIn: c.GetTakeoverIn().AsDuration(),
		ProblemKind: c.GetProblemKind(),
	}
}

func raftOf(r *pb.RaftStatus) *RaftStatus {
	if r == nil {
		return nil
	}
	raft := &RaftStatus{
		NodeID: r.GetNodeId(), Role: r.GetRole(), Term: r.GetTerm(), LeaderID: r.GetLeaderId(),
		LastLogIndex: r.GetLastLogIndex(), LastLogTerm: r.GetLastLogTerm(),
		CommitIndex: r.GetCommitIndex(), LastApplied: r.GetLastApplied(),
		SnapshotIndex: r.GetSnapshotIndex(), SnapshotTerm: r.GetSnapshotTerm(),
	}
	for name, p := range r.GetReplication() {
		if raft.Replication == nil {
			raft.Replication = map[string]*PeerState{}
		}
		raft.Replication[name] = &PeerState{
			NextIndex: p.GetNextIndex(), MatchIndex: p.GetMatchIndex(), IsActive: p.GetIsActive(),
			LastActiveAt: grpcclient.TimeOf(p.GetLastActiveAt()), SnapshotInProgress: p.GetSnapshotInProgress(),
			ReplicationLag: p.GetReplicationLag(),
		}
	}
	return raft
}

func statsOf(s *pb.LockManagerStats) *LockManagerStats {
	if s == nil {
		return nil
	}
	return &LockManagerStats{
		ActiveLocksCount:         s.GetActiveLocksCount(),
		TotalWaitersCount:        s.GetTotalWaitersCount(),
		ContestedLocksCount:      s.GetContestedLocksCount(),
		AverageHoldDuration:      grpcclient.DurationOf(s.GetAverageHoldDuration()),
		AcquisitionRatePerSecond: s.GetAcquisitionRatePerSecond(),
		ReleaseRatePerSecond:     s.GetReleaseRatePerSecond(),
		ExpiredLocksLastPeriod:   s.GetExpiredLocksLastPeriod(),
	}
}

func healthOf(h *pb.HealthStatus) *HealthStatus {
	if h == nil {
		return nil
	}
	return &HealthStatus{
		Conditions:          conditionsOf(h.GetConditions()),
		Status:              servingOf(h.GetStatus()),
		Message:             h.GetMessage(),
		IsRaftLeader:        h.GetIsRaftLeader(),
		RaftLeaderAddress:   h.GetRaftLeaderAddress(),
		RaftTerm:            h.GetRaftTerm(),
		RaftLastApplied:     h.GetRaftLastApplied(),
		CurrentActiveLocks:  h.GetCurrentActiveLocks(),
		CurrentTotalWaiters: h.GetCurrentTotalWaiters(),
		Uptime:              grpcclient.DurationOf(h.GetUptime()),
		LastHealthCheckAt:   grpcclient.TimeOf(h.GetLastHealthCheckAt()),
		PauseLeft:           h.GetPauseLeft().AsDuration(),
		Warning:             h.GetWarning(),
	}
}

func servingOf(s pb.HealthStatus_ServingStatus) HealthServingStatus {
	switch s {
	case pb.HealthStatus_SERVING:
		return HealthStatusServing
	case pb.HealthStatus_NOT_SERVING:
		return HealthStatusNotServing
	}
	return HealthStatusUnknown
}
