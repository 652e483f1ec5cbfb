package metrics

import "time"

// Member holds the metrics of one member.
type Member struct {
	// Client is true for a non-member of a cluster with fixed members. A non-member collects no
	// metrics.
	Client bool
	// Version is the version of raftlock in this program.
	Version string
	// Ready reports whether the member can serve calls now.
	Ready bool
	// Running is false before the cluster is bootstrapped, after the member has stopped, and if the
	// member did not respond in time. Raft, Locks and Peers are then empty.
	Running bool
	// SchedulingDelay is the median time that the member waited for a CPU over the last few
	// seconds. Only package embed sets it.
	SchedulingDelay time.Duration

	Raft      Raft
	Locks     Locks
	Disk      Disk
	Snapshots Snapshots

	// Peers are the other members, by name.
	Peers map[string]Peer
	// PeerRefusals counts the peer connections that this member rejected, by reason.
	PeerRefusals map[string]uint64
	// Readmissions counts the members that this member, as the leader, readmitted with an empty
	// disk.
	Readmissions uint64
	// LocksLost counts the holds of clients in this process that ended with
	// client.ErrLockLost.
	LocksLost uint64

	// TLS has an entry for each side that uses TLS: "peer" and "client". Only package embed sets
	// TLS and RPCs.
	TLS map[string]TLS
	// RPCs has an entry for each gRPC method that remote clients can call.
	RPCs []RPC

	// Instance is filled only with embed.Config.Join.
	Instance Instance

	// CallerCertificates maps the names of recent callers to the expiry times of their
	// certificates. Only package embed sets it.
	CallerCertificates map[string]time.Time

	// AcquiresShed counts the acquires that ended in this process with client.ErrOverloaded,
	// including those of remote callers.
	AcquiresShed uint64
}

// Instance holds the metrics that are specific to embed.Config.Join.
type Instance struct {
	// Role is "voter", "learner", or "client" for a non-member.
	Role string
	// Waiting is the reason for a pending membership change, or "". It is set only on the leader.
	Waiting string
	// Changes counts the membership changes that this instance has made as the leader.
	Changes map[Change]uint64
	// FailureTolerance is how many more voters can fail without losing the quorum. It is 0 without
	// a leader.
	FailureTolerance int
	// TwoClusters reports a split brain: the addresses in Join belong to two different clusters.
	TwoClusters bool
	// Arbiter is nil without embed.Config.Arbiter.
	Arbiter *Arbiter
}

// Arbiter describes an instance's contact with its arbiter.
type Arbiter struct {
	// Grace is the length of a full mandate.
	Grace time.Duration
	// MandateLeft is how long this instance may still lead if the arbiter stays unavailable. It is 0
	// on a non-member, which needs no mandate.
	MandateLeft time.Duration
	// FailingFor is how long this instance has been unable to use the arbiter, and Error says why.
	// They are 0 and "" while the arbiter works.
	FailingFor time.Duration
	Error      string
	// Paired reports that the cluster has two voters, and either can go on if the other fails.
	Paired bool
	// Off reports that a voter lacks the arbiter, so the cluster does not heal by itself.
	Off bool
	// RecordsLeftOut is how many records of jobs and of Once do not fit into the arbiter's copy.
	RecordsLeftOut int
	// LastTakeover is how the cluster's current generation began. Its Reason is "" if that is not known.
	LastTakeover Takeover
}

// Takeover describes how an arbiter has let an instance start the cluster, or start it again.
type Takeover struct {
	// Reason is "bootstrap" for a new cluster, "closed" after a graceful stop of the last voter,
	// "pair" if one of two voters went on alone, or "abandoned" if no voter renewed the record for
	// the grace period.
	Reason string
	// Instance is the name of the instance that took over, and At is the time by its clock.
	Instance string
	At       time.Time
	// Pause is the recovery pause that followed.
	Pause time.Duration
	// Lost says in words what the takeover may have lost. It is "" if it lost nothing.
	Lost string
}

// Change identifies a kind of membership change, such as the action "remove" with the reason
// "dead".
type Change struct {
	Action, Reason string
}

// Raft is the member's view of the raft group.
type Raft struct {
	HasLeader, IsLeader             bool
	Term, CommitIndex, AppliedIndex uint64
	// Voters and Learners are the number of members in each role. Both are 0 until a new member has
	// received the membership.
	Voters, Learners int
	// Pending is the number of calls that wait for a commit or for a leader.
	Pending int
	// LeaderChanges counts the new leaders that this member has seen, the first included.
	LeaderChanges uint64
	// Commits has the time from the proposal of an entry until it is applied.
	Commits Histogram
}

// Peer is another member, as this member sees it.
type Peer struct {
	// Active reports whether the peer is connected. Between the leader and a
	// follower, a message must also have come within the election timeout.
	Active bool
	// Lag is the number of log entries by which the peer is behind. It is set only on the leader.
	Lag uint64
}

// Locks describes the lock table. Every member reports the same state. But only the
// leader counts events, so the sum over all members is the cluster's total.
type Locks struct {
	Held, Contested, Waiters int
	// OldestWait is how long the oldest waiter has been waiting. If one grant has made
	// waiters give up for a longer time, with gaps of at most a minute, it is that time.
	OldestWait time.Duration

	// GrantedAtOnce and GrantedAfterWait count the grants without and with a wait in the queue.
	GrantedAtOnce, GrantedAfterWait uint64
	// Released, Expired and Withdrawn count the grants by how they ended. A grant is withdrawn if
	// its caller cancelled the Acquire.
	Released, Expired, Withdrawn uint64
	// WaitsTimedOut counts the waits that timed out, and WaitsRefused those that were rejected
	// because of a limit.
	WaitsTimedOut, WaitsRefused uint64
	// Waits records how long each grant waited in the queue. An immediate grant counts as zero.
	Waits Histogram
	// Holds records how long each grant was held.
	Holds Histogram

	// Deadlocks is the number of cycles of holders that have waited for each other for at least
	// 5 s. It is set only on the leader.
	Deadlocks int
}

// Disk describes the write-ahead log.
type Disk struct {
	// Hung reports whether a write has been running for two election timeouts.
	Hung bool
	// Bytes is the total size of the log files. Only package embed sets it.
	Bytes int64
	// Free is the free disk space in bytes, or -1 if it is unknown. It is set only if Bytes is.
	Free int64
	// Syncs has the duration of each write with its fsync.
	Syncs Histogram
}

// Snapshots counts the snapshots that this member took, sent and received.
type Snapshots struct{ Taken, Sent, Received Results }

// Results counts attempts by how they ended.
type Results struct{ OK, Failed uint64 }

// TLS holds the TLS metrics of a member's peer port or client port.
type TLS struct {
	// CertificateEnd is when the member's own certificate expires. Zero if unknown.
	CertificateEnd time.Time
	// HandshakeFailures counts the TLS handshakes that failed.
	HandshakeFailures uint64
}

// RPC counts the calls of one gRPC method.
type RPC struct {
	Service, Method string
	Started         uint64
	// Handled counts the calls that ended, by the name of their gRPC status code.
	Handled   map[string]uint64
	Durations Histogram
}
