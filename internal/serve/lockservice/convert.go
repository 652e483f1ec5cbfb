package lockservice

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// Between the messages of package pb and the types of package client. Instants
// of the client's own monotonic clock become what is left until then, and that
// on this process's wall clock.

// spanOf is a span of a request; none is zero, and one that is beyond what Go
// can hold the longest or shortest that it can.
func spanOf(field string, d *durationpb.Duration) (time.Duration, error) {
	if d == nil {
		return 0, nil
	}
	if err := d.CheckValid(); err != nil {
		return 0, badTime(field, "duration", d.GetSeconds(), d.GetNanos())
	}
	return d.AsDuration(), nil
}

// instantOf is an instant of a request, nil when it has none.
func instantOf(field string, t *timestamppb.Timestamp) (*time.Time, error) {
	if t == nil {
		return nil, nil
	}
	if err := t.CheckValid(); err != nil {
		return nil, badTime(field, "time", t.GetSeconds(), t.GetNanos())
	}
	instant := t.AsTime()
	return &instant, nil
}

func filterOf(f *pb.LockFilter) (*client.LockFilter, error) {
	if f == nil {
		return nil, nil
	}
	before, err := instantOf("expires_before", f.GetExpiresBefore())
	if err != nil {
		return nil, err
	}
	after, err := instantOf("expires_after", f.GetExpiresAfter())
	if err != nil {
		return nil, err
	}
	return &client.LockFilter{
		LockIDPattern: f.GetLockIdPattern(), OwnerIDPattern: f.GetOwnerIdPattern(),
		OnlyHeld: f.GetOnlyHeld(), OnlyContested: f.GetOnlyContested(),
		ExpiresBefore: before, ExpiresAfter: after, MetadataFilter: boundedFilter(f.GetMetadataFilter()),
		Wanted: tokensOf(f.GetWanted()),
	}, nil
}

// tokensOf adds up the differences of a message. It keeps one more than is allowed, for the refusal.
func tokensOf(steps []int64) []int64 {
	tokens := slices.Clone(steps[:min(len(steps), input.MaxWanted+1)])
	for i := 1; i < len(tokens); i++ {
		tokens[i] += tokens[i-1]
	}
	return tokens
}

// boundedFilter cuts a filter that has more entries than a grant can have. It still matches
// nothing, and takes little memory while its listing waits.
func boundedFilter(filter map[string]string) map[string]string {
	if len(filter) <= input.MaxEntries {
		return filter
	}
	part := map[string]string{}
	for key, value := range filter {
		if part[key] = value; len(part) > input.MaxEntries {
			break
		}
	}
	return part
}

// ends are an instant of the client's clock, as the wire has it.
func (s *Service) ends(at time.Time) (*timestamppb.Timestamp, *durationpb.Duration) {
	if at.IsZero() {
		return nil, nil
	}
	now := s.clock.Now()
	left := max(0, at.Sub(now))
	return timestamppb.New(now.Add(left)), durationpb.New(left)
}

func wallTime(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

func (s *Service) lock(l *client.Lock) *pb.Lock {
	if l == nil {
		return nil
	}
	end, left := s.ends(l.ExpiresAt)
	return &pb.Lock{
		LockId: l.LockID, OwnerId: l.OwnerID, Version: l.Version,
		AcquiredAt: wallTime(l.AcquiredAt), ExpiresAt: end, Metadata: l.Metadata, Remaining: left, Floor: l.Floor,
	}
}

func (s *Service) lockInfo(l *client.LockInfo) *pb.LockInfo {
	if l == nil {
		return nil
	}
	end, left := s.ends(l.ExpiresAt)
	info := &pb.LockInfo{
		LockId: l.LockID, OwnerId: l.OwnerID, Version: l.Version,
		AcquiredAt: wallTime(l.AcquiredAt), ExpiresAt: end, WaiterCount: l.WaiterCount,
		Metadata: l.Metadata, LastModifiedAt: wallTime(l.LastModifiedAt), Remaining: left, HolderCount: l.HolderCount,
	}
	for _, w := range l.WaitersInfo {
		timeout, _ := s.ends(w.TimeoutAt)
		info.WaitersInfo = append(info.WaitersInfo, &pb.WaiterInfo{
			ClientId: w.ClientID, EnqueuedAt: wallTime(w.EnqueuedAt), TimeoutAt: timeout,
			Priority: w.Priority, Position: w.Position, Weight: w.Weight, Limit: w.Limit, NoStandby: w.NoStandby, Caller: w.Caller,
		})
	}
	for _, h := range l.Holders {
		_, left := s.ends(h.ExpiresAt)
		info.Holders = append(info.Holders, &pb.HolderInfo{
			ClientId: h.ClientID, Version: h.Version, AcquiredAt: wallTime(h.AcquiredAt), Remaining: left,
			Metadata: h.Metadata, Weight: h.Weight, Limit: h.Limit,
		})
	}
	return info
}

func clusterStatus(c *client.ClusterStatus) *pb.GetStatusResponse {
	return &pb.GetStatusResponse{
		RaftStatus: raftStatus(c.RaftStatus), LockStats: lockStats(c.LockStats), Health: health(c.Health),
		Members: memberStatuses(c.Members),
	}
}

func memberStatuses(members []*client.MemberStatus) (list []*pb.MemberStatus) {
	for _, m := range members {
		list = append(list, &pb.MemberStatus{
			Name: m.Name, Role: m.Role, Answers: m.Answers, Problem: m.Problem, Warnings: m.Warnings,
			LagKnown: m.LagKnown, Lag: m.Lag, DiskLatency: durationpb.New(m.DiskLatency), Version: m.Version,
			Conditions: conditions(m.Conditions), WarningKinds: m.WarningKinds,
		})
	}
	return list
}

func conditions(c *client.Conditions) *pb.Conditions {
	if c == nil {
		return nil
	}
	return &pb.Conditions{
		TwoClusters: c.TwoClusters, PendingChange: c.PendingChange, ArbiterFailure: c.ArbiterFailure,
		MandateLeft: durationpb.New(c.MandateLeft), Paired: c.Paired,
		Transition: c.Transition, PlannedChange: c.PlannedChange, TakeoverIn: durationpb.New(c.TakeoverIn),
		ProblemKind: c.ProblemKind,
	}
}

func raftStatus(r *client.RaftStatus) *pb.RaftStatus {
	if r == nil {
		return nil
	}
	status := &pb.RaftStatus{
		NodeId: r.NodeID, Role: r.Role, Term: r.Term, LeaderId: r.LeaderID,
		LastLogIndex: r.LastLogIndex, LastLogTerm: r.LastLogTerm,
		CommitIndex: r.CommitIndex, LastApplied: r.LastApplied,
		SnapshotIndex: r.SnapshotIndex, SnapshotTerm: r.SnapshotTerm,
	}
	for name, p := range r.Replication {
		if p == nil {
			continue
		}
		if status.Replication == nil {
			status.Replication = map[string]*pb.PeerState{}
		}
		status.Replication[name] = &pb.PeerState{
			NextIndex: p.NextIndex, MatchIndex: p.MatchIndex, IsActive: p.IsActive,
			LastActiveAt: wallTime(p.LastActiveAt), SnapshotInProgress: p.SnapshotInProgress,
			ReplicationLag: p.ReplicationLag,
		}
	}
	return status
}

func lockStats(l *client.LockManagerStats) *pb.LockManagerStats {
	if l == nil {
		return nil
	}
	return &pb.LockManagerStats{
		ActiveLocksCount: l.ActiveLocksCount, TotalWaitersCount: l.TotalWaitersCount,
		ContestedLocksCount: l.ContestedLocksCount, AverageHoldDuration: durationpb.New(l.AverageHoldDuration),
		AcquisitionRatePerSecond: l.AcquisitionRatePerSecond, ReleaseRatePerSecond: l.ReleaseRatePerSecond,
		ExpiredLocksLastPeriod: l.ExpiredLocksLastPeriod,
	}
}

func health(h *client.HealthStatus) *pb.HealthStatus {
	if h == nil {
		return nil
	}
	var pauseLeft *durationpb.Duration
	if h.PauseLeft > 0 {
		pauseLeft = durationpb.New(h.PauseLeft)
	}
	return &pb.HealthStatus{
		Status: servingStatus(h.Status), Message: h.Message, IsRaftLeader: h.IsRaftLeader,
		RaftLeaderAddress: h.RaftLeaderAddress, RaftTerm: h.RaftTerm, RaftLastApplied: h.RaftLastApplied,
		CurrentActiveLocks: h.CurrentActiveLocks, CurrentTotalWaiters: h.CurrentTotalWaiters,
		Uptime: durationpb.New(h.Uptime), LastHealthCheckAt: wallTime(h.LastHealthCheckAt), Conditions: conditions(h.Conditions),
		PauseLeft: pauseLeft, Warning: h.Warning,
	}
}

func servingStatus(s client.HealthServingStatus) pb.HealthStatus_ServingStatus {
	switch s {
	case client.HealthStatusServing:
		return pb.HealthStatus_SERVING
	case client.HealthStatusNotServing:
		return pb.HealthStatus_NOT_SERVING
	}
	return pb.HealthStatus_UNKNOWN
}
