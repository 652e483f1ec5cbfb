package metrics

import "time"

// Member is what one member has measured.
type Member struct {
	// Client is set for an instance that is no member. It measures nothing.
	Client bool
	// Version is the version of raftlock in this program.
	Version string
	// Ready reports whether the member can serve calls now.
	Ready bool
	// Running is false before the cluster's first start, after the member's end, and
	// when the member did not answer in time. Then Raft, Locks and Peers are empty.
	Running bool
	// SchedulingDelay is how long the member waits for a processor: the median of the last
	// seconds. Only members of package embed fill it.
	SchedulingDelay time.Duration

	Raft      Raft
	Locks     Locks
	Disk      Disk
	Snapshots Snapshots

	// Peers are the other members, by name.
	Peers map[string]Peer
	// PeerRefusals counts the connections of other members that this member refused,
	// by reason.
	PeerRefusals map[string]uint64
	// Readmissions counts the members that this one, as the leader, let come back with an empty disk.
	Readmissions uint64
	// LocksLost counts the holds of clients in this process that ended with
	// client.ErrLockLost.
	LocksLost uint64

	// TLS has an entry for each side that uses TLS: "peer" and "client". Only
	// members of package embed fill it, and RPCs.
	TLS map[string]TLS
	// RPCs has the gRPC methods that clients over the network can call.
	RPCs []RPC

	// Instance is filled only with embed.Config.Join.
	Instance Instance

	// CallerCertificates says when the certificates of recent callers expire, by their names.
	// Only members of package embed fill it.
	CallerCertificates map[string]time.Time

	// AcquiresShed counts the acquires that ended in this process with client.ErrOverloaded,
	// including those of remote callers.
	AcquiresShed uint64
}

// Instance describes an instance of a cluster that chooses its voters.
type Instance struct {
	// Role is "client", "learner" or "voter".
	Role string
	// Waiting is why a change of the voters is pending, or "". Only the leader knows it.
	Waiting string
	// Changes counts those that this instance has made as the leader.
	Changes map[Change]uint64
	// FailureTolerance is how many more voters may fail. It is 0 without a leader.
	FailureTolerance int
	// TwoClusters says that the addresses behind Join lead to two clusters.
	TwoClusters bool
}

// Change is a kind of change of the voters, such as "remove" because of "dead".
type Change struct {
	Action, Reason string
}

// Raft is the member's view of the raft group.
type Raft struct {
	HasLeader, IsLeader             bool
	Term, CommitIndex, AppliedIndex uint64
	// Voters and Learners are both 0 until a new member has heard who votes.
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
	// Lag is the number of log entries that the peer lacks. Only the leader knows it.
	Lag uint64
}

// Locks describes the lock table. Every member reports the same state. But only the
// leader counts events, so the sum over all members is the cluster's total.
type Locks struct {
	Held, Contested, Waiters int
	// OldestWait is how long the oldest waiter has been waiting.
	OldestWait time.Duration

	// Grants of a free lock, and grants to a waiter.
	GrantedAtOnce, GrantedAfterWait uint64
	// Grants that ended: by Release, by their TTL, or because the caller cancelled
	// its Acquire.
	Released, Expired, Withdrawn uint64
	// Waits that ended without a grant, or were not allowed to begin.
	WaitsTimedOut, WaitsRefused uint64
	// Waits has the time in the queue for each grant. It is zero for a free lock.
	Waits Histogram
	// Holds has the time from each grant to its end.
	Holds Histogram

	// Deadlocks is how many cycles of holders have waited for each other for 5 s or more. Only the leader knows it.
	Deadlocks int
}

// Disk describes the write-ahead log.
type Disk struct {
	// Hung reports whether a write has been running for two election timeouts.
	Hung bool
	// Bytes is the size of the log's files. Only members of package embed fill it.
	Bytes int64
	// Free is how many bytes the disk has left; -1 if that is unknown. It is filled only if Bytes is.
	Free int64
	// Syncs has the duration of each write with its fsync.
	Syncs Histogram
}

// Snapshots counts the snapshots that this member took, sent and received.
type Snapshots struct{ Taken, Sent, Received Results }

// Results counts attempts by how they ended.
type Results struct{ OK, Failed uint64 }

// TLS describes one side of a member: peers or clients.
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
