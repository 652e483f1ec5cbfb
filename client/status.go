package client

import "time"

// ClusterStatus is one member's view of itself and its cluster.
type ClusterStatus struct {
	// RaftStatus is the member's raft state.
	RaftStatus *RaftStatus

	// LockStats holds statistics about the lock table.
	LockStats *LockManagerStats

	// Health reports whether the member can serve requests.
	Health *HealthStatus

	// Members are all members, ordered by name, if IncludeMembers was set.
	Members []*MemberStatus
}

// MemberStatus is the status that a member reports, or the reason why it is unreachable. It can be
// up to a second old.
type MemberStatus struct {
	// Name is the member's name.
	Name string

	// Role is Leader, Follower, Candidate or Learner, or empty if the member is unreachable. With
	// automatic membership, a non-member instance has the role Client.
	Role string

	// Answers reports whether this member responded to the member that handled the call.
	Answers bool

	// Problem explains why the member is unreachable or cannot serve. It is empty if the member is
	// serving.
	Problem string

	// Warnings lists conditions that may lead to a failure, such as a slow disk.
	Warnings []string

	// LagKnown reports whether Lag is valid. Only the leader can measure it.
	LagKnown bool

	// Lag is the number of log entries by which the member is behind the leader.
	Lag uint64

	// DiskLatency is the average duration of the member's recent log writes.
	DiskLatency time.Duration

	// Version is the member's raftlock version.
	Version string

	// Conditions is what the warnings say about the cluster, for programs. It may be nil.
	Conditions *Conditions

	// WarningKinds maps some of Warnings to their kinds, for programs: "arbiter_failure", "takeover_countdown",
	// "pending_change", "last_change", "few_voters", "takeover" or "long_ttls". Later versions may add kinds.
	WarningKinds map[string]string
}

// Conditions is what an instance with Join or an arbiter has found out about its cluster. Fixed
// members report none. The texts are for people, and may change.
type Conditions struct {
	// TwoClusters is set if the instance has found a second cluster, and describes it.
	TwoClusters string

	// PendingChange is set by the leader while a voter must not stop, and says what it waits for.
	PendingChange string

	// ArbiterFailure is set while the instance cannot use its arbiter, and says why.
	ArbiterFailure string

	// MandateLeft is how long the instance may still lead without its arbiter. It is 0 without a mandate.
	MandateLeft time.Duration

	// Paired reports that the cluster has two voters, and the arbiter lets either go on alone.
	Paired bool

	// Transition is "joining" or "leaving" while the instance does so as planned, as in a rollout.
	Transition string

	// PlannedChange is set by the leader while its change of the voters is planned, and has taken
	// less than 30 s. It names the instance concerned.
	PlannedChange string

	// TakeoverIn is how long the instance still waits before it takes the cluster over, or 0.
	TakeoverIn time.Duration

	// ProblemKind is the kind of the reason why the instance has no cluster, if that has one. See
	// [MemberStatus.WarningKinds].
	ProblemKind string
}

// RaftStatus is one member's raft state. It can differ between members because of replication lag.
type RaftStatus struct {
	// NodeID names the member that answered.
	NodeID string

	// Role is Leader, Follower or Candidate.
	Role string

	// Term is the member's current raft term.
	Term uint64

	// LeaderID is the name of the leader, or empty if the member knows none.
	LeaderID string

	// LastLogIndex is the index of the last entry in the member's log.
	LastLogIndex uint64

	// LastLogTerm is the term of the entry at LastLogIndex.
	LastLogTerm uint64

	// CommitIndex is the index of the last entry that the member knows to be committed.
	CommitIndex uint64

	// LastApplied is the index of the last entry that was applied to the member's lock table.
	LastApplied uint64

	// SnapshotIndex is the index of the last entry in the newest snapshot, or 0 if there is no
	// snapshot.
	SnapshotIndex uint64

	// SnapshotTerm is the term of the entry at SnapshotIndex.
	SnapshotTerm uint64

	// Replication maps each peer's name to its replication progress. Only the leader sets it, and
	// only with IncludeReplicationDetails.
	Replication map[string]*PeerState
}

// PeerState is a peer's replication progress, as seen by the leader.
type PeerState struct {
	// NextIndex is the index of the next log entry to send to the peer.
	NextIndex uint64

	// MatchIndex is the index of the last log entry that the peer is known to have. It is less than
	// NextIndex.
	MatchIndex uint64

	// IsActive reports whether the peer is responding.
	IsActive bool

	// LastActiveAt is when the peer last responded, according to the leader's wall clock.
	LastActiveAt time.Time

	// SnapshotInProgress reports whether a snapshot is being sent to the peer.
	SnapshotInProgress bool

	// ReplicationLag is how many entries the peer is behind.
	ReplicationLag uint64
}

// LockManagerStats holds statistics about the lock table. Values for the last minute use wall
// clocks, so they are wrong if the member's clock differs from the leader's, or if either was just
// adjusted.
type LockManagerStats struct {
	// ActiveLocksCount is the number of held locks.
	ActiveLocksCount int32

	// TotalWaitersCount is the number of queued requests across all locks.
	TotalWaitersCount int32

	// ContestedLocksCount is the number of locks that have waiters.
	ContestedLocksCount int32

	// AverageHoldDuration is the average duration of the grants that ended in the last minute,
	// according to the leader's wall clock. It is 0 if none ended.
	AverageHoldDuration time.Duration

	// AcquisitionRatePerSecond is the number of grants per second, averaged over the last minute,
	// or over the member's uptime if that is shorter.
	AcquisitionRatePerSecond float64

	// ReleaseRatePerSecond is the number of releases per second, averaged like
	// AcquisitionRatePerSecond.
	ReleaseRatePerSecond float64

	// ExpiredLocksLastPeriod is the number of grants that expired in the last minute, because their
	// holders crashed, stalled or did not release them.
	ExpiredLocksLastPeriod int32
}

// HealthServingStatus indicates whether a member can serve requests.
type HealthServingStatus int

const (
	// HealthStatusUnknown means that the health has not been checked.
	HealthStatusUnknown HealthServingStatus = iota

	// HealthStatusServing means that the member knows a leader, and has caught up with the log.
	HealthStatusServing

	// HealthStatusNotServing means that the member cannot currently serve requests.
	HealthStatusNotServing
)

// HealthStatus is the result of a member's health check.
type HealthStatus struct {
	// Status indicates whether the member can serve requests.
	Status HealthServingStatus

	// Message is a human-readable explanation of Status.
	Message string

	// IsRaftLeader reports whether the member is the leader.
	IsRaftLeader bool

	// RaftLeaderAddress is the leader's address for clients, empty when
	// unknown.
	RaftLeaderAddress string

	// RaftTerm is the member's raft term.
	RaftTerm uint64

	// RaftLastApplied is the index of the last entry that was applied to the member's lock table.
	RaftLastApplied uint64

	// CurrentActiveLocks is the number of held locks in the member's lock table.
	CurrentActiveLocks int32

	// CurrentTotalWaiters is the number of queued requests in the member's lock table.
	CurrentTotalWaiters int32

	// Uptime is how long the member has been running.
	Uptime time.Duration

	// LastHealthCheckAt is when the check ran, according to the member's wall clock.
	LastHealthCheckAt time.Time

	// Conditions is what Message says about the cluster, for programs. It may be nil.
	Conditions *Conditions

	// PauseLeft is how long the cluster still grants no lock at all, after a recovery or a takeover.
	// It is 0 outside of that pause. Status stays SERVING in it, because all other calls work.
	PauseLeft time.Duration

	// Warning has the warnings that Message has after the member's state, or is empty. The text is for
	// people, and may change.
	Warning string
}
