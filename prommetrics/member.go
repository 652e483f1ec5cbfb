package prommetrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftlock/raftlock/metrics"
)

// Member is a source of metrics, such as an *embed.Member or a *raftlock.Node.
type Member interface {
	// Metrics returns the current metrics. It returns early if ctx is done.
	Metrics(ctx context.Context) metrics.Member
}

// scrapeLimit is how long a scrape waits for a member. After that, it reports the
// member as not ready.
const scrapeLimit = 3 * time.Second

// NewMember returns a collector of a member's metrics. They are listed in
// the package's documentation. The collector also works after the member has ended.
func NewMember(member Member) prometheus.Collector {
	return newTable(member, "raftlock_", processMetrics, raftMetrics, lockMetrics, diskMetrics, networkMetrics, instanceMetrics, arbiterMetrics)
}

// NewGRPC returns a collector of the calls that clients make to a member over the
// network. Names and labels are those of go-grpc-middleware, so dashboards for it work.
// If your registry has that library's metrics, use NewPrefixedGRPC: the names would collide.
func NewGRPC(member Member) prometheus.Collector {
	return newTable(member, "grpc_server_", grpcMetrics)
}

// NewPrefixedGRPC is like [NewGRPC], but its metric names begin with raftlock_grpc_server_. It can
// share a registry with go-grpc-middleware, even if that counts the same calls on your own server.
func NewPrefixedGRPC(member Member) prometheus.Collector {
	return newTable(member, "raftlock_grpc_server_", grpcMetrics)
}

func processMetrics(t *table) {
	t.gauge("build_info", "The version of raftlock. The value is always 1.", func(s sample) {
		s.value(1, s.Version)
	}, "version")
	t.gauge("ready", "1 if this member can serve calls now.", func(s sample) { s.flag(s.Ready) })
	t.gauge("scheduling_delay_seconds", "How long this member waits for a processor: the median of the last seconds.",
		func(s sample) { s.value(s.SchedulingDelay.Seconds()) })
	t.counter("local_locks_lost_total", "Locks that ended while a holder in this member's process still needed them.",
		func(s sample) { s.count(s.LocksLost) })
	t.counter("acquires_shed_total", "Acquires that this member did not pass on because the cluster was overloaded.",
		func(s sample) { s.count(s.AcquiresShed) })
}

func instanceMetrics(t *table) {
	t.gauge("instance_role", "The role of an instance with automatic membership. The value is always 1.", func(s sample) {
		if s.Instance.Role != "" {
			s.value(1, s.Instance.Role)
		}
	}, "role")
	t.gauge("failure_tolerance", "How many more voters may fail, with automatic membership. 0 means that the cluster survives no failure.", func(s sample) {
		if s.Instance.Role != "" {
			s.value(float64(s.Instance.FailureTolerance))
		}
	})
	t.gauge("two_clusters", "1 while the addresses behind Join lead to two clusters.", func(s sample) {
		if s.Instance.Role != "" {
			s.flag(s.Instance.TwoClusters)
		}
	})
	t.gauge("voter_change_waiting", "1 while a change of the voters is pending. Only the leader reports it.", func(s sample) {
		if s.Instance.Waiting != "" {
			s.value(1, s.Instance.Waiting)
		}
	}, "reason")
	t.counter("voter_changes_total", "Changes of the voters that this instance made as the leader.", func(s sample) {
		for change, n := range s.Instance.Changes {
			s.count(n, change.Action, change.Reason)
		}
	}, "action", "reason")
}

func raftMetrics(t *table) {
	t.gauge("raft_has_leader", "1 if this member knows a leader.", func(s sample) { s.flag(s.Raft.HasLeader) })
	t.gauge("raft_is_leader", "1 if this member is the leader.", func(s sample) { s.flag(s.Raft.IsLeader) })
	t = t.whileRunning()
	t.gauge("raft_term", "The current raft term.", func(s sample) { s.count(s.Raft.Term) })
	t.gauge("raft_commit_index", "The last log entry known to be committed.", func(s sample) { s.count(s.Raft.CommitIndex) })
	t.gauge("raft_applied_index", "The last log entry applied to the lock table.", func(s sample) { s.count(s.Raft.AppliedIndex) })
	t.gauge("raft_members", "Members of the cluster.", func(s sample) {
		s.value(float64(s.Raft.Voters), "voter")
		s.value(float64(s.Raft.Learners), "learner")
	}, "role")
	t.gauge("raft_proposals_pending", "Calls that wait for a commit or for a leader.", func(s sample) { s.value(float64(s.Raft.Pending)) })
	t.counter("raft_leader_changes_total", "New leaders that this member has seen.", func(s sample) { s.count(s.Raft.LeaderChanges) })
	t.histogram("raft_commit_duration_seconds", "Time from the proposal of a log entry until it is applied, on the leader.",
		func(s sample) { s.histogram(&s.Raft.Commits) })
}

func lockMetrics(t *table) {
	t = t.whileRunning()
	t.gauge("locks_held", "Locks that are held.", func(s sample) { s.value(float64(s.Locks.Held)) })
	t.gauge("locks_contested", "Locks that have waiters.", func(s sample) { s.value(float64(s.Locks.Contested)) })
	t.gauge("waiters", "Waiters in all queues.", func(s sample) { s.value(float64(s.Locks.Waiters)) })
	t.gauge("oldest_waiter_seconds", "How long the oldest waiter has been waiting, or one grant has kept making waiters give up.", func(s sample) { s.value(s.Locks.OldestWait.Seconds()) })
	t.gauge("deadlocks", "Cycles of holders that wait for each other. Only the leader counts them.", func(s sample) { s.value(float64(s.Locks.Deadlocks)) })
	t.counter("grants_total", "Locks granted while this member was the leader.", func(s sample) {
		s.count(s.Locks.GrantedAtOnce, "immediate")
		s.count(s.Locks.GrantedAfterWait, "queued")
	}, "how")
	t.counter("grants_ended_total", "Grants that ended while this member was the leader.", func(s sample) {
		s.count(s.Locks.Released, "released")
		s.count(s.Locks.Expired, "expired")
		s.count(s.Locks.Withdrawn, "withdrawn")
	}, "reason")
	t.counter("waits_failed_total", "Waiters that did not get their lock while this member was the leader.", func(s sample) {
		s.count(s.Locks.WaitsTimedOut, "timeout")
		s.count(s.Locks.WaitsRefused, "refused")
	}, "reason")
	t.histogram("acquire_wait_seconds", "Time in the queue before a grant. Zero for a free lock.", func(s sample) { s.histogram(&s.Locks.Waits) })
	t.histogram("hold_duration_seconds", "Time from a grant to its end.", func(s sample) { s.histogram(&s.Locks.Holds) })
}

func diskMetrics(t *table) {
	t.gauge("disk_hung", "1 if a write has been running for two election timeouts.", func(s sample) { s.flag(s.Disk.Hung) })
	t.gauge("wal_size_bytes", "Size of the files of the write-ahead log.", func(s sample) { s.value(float64(s.Disk.Bytes)) })
	t.gauge("disk_free_bytes", "Room that is left on the disk of the data directory.", func(s sample) {
		if s.Disk.Bytes > 0 && s.Disk.Free >= 0 {
			s.value(float64(s.Disk.Free))
		}
	})
	t.histogram("wal_fsync_duration_seconds", "Time to write log entries and fsync them.", func(s sample) { s.histogram(&s.Disk.Syncs) })
	t.counter("snapshots_total", "Snapshots that this member took, sent or received.", func(s sample) {
		for direction, r := range map[string]metrics.Results{"taken": s.Snapshots.Taken, "sent": s.Snapshots.Sent, "received": s.Snapshots.Received} {
			s.count(r.OK, direction, "success")
			s.count(r.Failed, direction, "failure")
		}
	}, "direction", "result")
}

func networkMetrics(t *table) {
	t.gauge("peer_active", "1 if this member is in contact with the peer.", func(s sample) {
		for name, peer := range s.Peers {
			s.flag(peer.Active, name)
		}
	}, "peer")
	t.gauge("peer_lag_entries", "Log entries that the peer lacks. Only the leader reports it.", func(s sample) {
		for name, peer := range s.Peers {
			if s.Raft.IsLeader {
				s.count(peer.Lag, name)
			}
		}
	}, "peer")
	t.counter("peer_refusals_total", "Connections to the peer port that this member refused.", func(s sample) {
		for reason, n := range s.PeerRefusals {
			s.count(n, reason)
		}
	}, "reason")
	t.counter("peer_readmissions_total", "Members that came back with an empty disk while this member was the leader.",
		func(s sample) { s.count(s.Readmissions) })
	t.gauge("tls_certificate_expiry_timestamp_seconds", "When this member's certificate expires, in Unix time.", func(s sample) {
		for side, tls := range s.TLS {
			if !tls.CertificateEnd.IsZero() {
				s.value(float64(tls.CertificateEnd.Unix()), side)
			}
		}
	}, "side")
	t.gauge("tls_caller_certificate_expiry_timestamp_seconds", "When the certificate of a recent caller expires, in Unix time.", func(s sample) {
		for caller, end := range s.CallerCertificates {
			s.value(float64(end.Unix()), caller)
		}
	}, "caller")
	t.counter("tls_handshake_failures_total", "TLS handshakes that failed.", func(s sample) {
		for side, tls := range s.TLS {
			s.count(tls.HandshakeFailures, side)
		}
	}, "side")
}

func grpcMetrics(t *table) {
	t.counter("started_total", "Total number of RPCs started on the server.", func(s sample) {
		for _, rpc := range s.RPCs {
			s.count(rpc.Started, "unary", rpc.Service, rpc.Method)
		}
	}, "grpc_type", "grpc_service", "grpc_method")
	t.counter("handled_total", "Total number of RPCs completed on the server, regardless of success or failure.", func(s sample) {
		for _, rpc := range s.RPCs {
			for code, n := range rpc.Handled {
				s.count(n, "unary", rpc.Service, rpc.Method, code)
			}
		}
	}, "grpc_type", "grpc_service", "grpc_method", "grpc_code")
	t.histogram("handling_seconds", "How long the server took for an RPC, including the wait for a lock.", func(s sample) {
		for _, rpc := range s.RPCs {
			if rpc.Started > 0 {
				s.histogram(&rpc.Durations, "unary", rpc.Service, rpc.Method)
			}
		}
	}, "grpc_type", "grpc_service", "grpc_method")
}
