# Alerts for Prometheus. docs/guides/monitoring.md says what to do about each one.
# They assume one job for each cluster. Test them: promtool test rules alerts_test.yml
groups:
  - name: raftlock
    rules:
      - alert: RaftlockMemberDown
        # The alert's own series keeps it firing after the first day.
        expr: up == 0 and on (job, instance) (last_over_time(raftlock_build_info[1d]) or ALERTS{alertname="RaftlockMemberDown"})
        # A pod that a rollout has ended stays a target for up to 90 s: in DNS, in discovery, and for two more scrapes.
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus."

      - alert: RaftlockAllMembersGone
        # It names the job for a day. After that, it fires only if no job has a member.
        expr: (group by (job) (last_over_time(raftlock_build_info[1d])) unless on (job) raftlock_build_info) or on () absent(raftlock_build_info)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No member of the cluster answers Prometheus."

      - alert: RaftlockNoLeader
        expr: raftlock_raft_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader, and cannot grant or renew locks."

      - alert: RaftlockTwoClusters
        expr: max by (job) (raftlock_two_clusters) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The addresses behind Join lead to two clusters, which grant the same locks."

      - alert: RaftlockSurvivesNoFailure
        # A cluster that has been small for a day is taken to be small on purpose.
        expr: max by (job) (raftlock_failure_tolerance) == 0 and max by (job) (max_over_time(raftlock_failure_tolerance[1d])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has lost voters, and the next failure stops all locks."

      - alert: RaftlockLeaderChangesOften
        expr: increase(raftlock_raft_leader_changes_total[15m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen more than four new leaders in 15 minutes."

      - alert: RaftlockPeerUnreachable
        expr: raftlock_peer_active == 0 and on (job, instance) raftlock_raft_is_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The leader does not reach {{ $labels.peer }}."

      - alert: RaftlockPeerLags
        expr: raftlock_peer_lag_entries > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is more than 1000 log entries behind the leader."

      - alert: RaftlockPeerRefused
        expr: rate(raftlock_peer_refusals_total{reason!="not_started"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing another member: {{ $labels.reason }}."

      - alert: RaftlockDiskHung
        expr: raftlock_disk_hung == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} does not finish a write."

      - alert: RaftlockDiskSlow
        expr: histogram_quantile(0.9, rate(raftlock_wal_fsync_duration_seconds_bucket[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} takes more than 50 ms for a write."

      - alert: RaftlockLocksExpire
        expr: sum by (job) (increase(raftlock_grants_ended_total{reason="expired"}[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "More than five locks expired without a release in 10 minutes."

      - alert: RaftlockHolderLostLock
        expr: increase(raftlock_client_locks_lost_total[10m]) > 0 or increase(raftlock_local_locks_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lost a lock while it was working under it."

      - alert: RaftlockShedsAcquires
        expr: increase(raftlock_client_acquires_shed_total[10m]) > 0 or increase(raftlock_acquires_shed_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sheds acquires, because more come than the cluster can serve."

      - alert: RaftlockWaiterStuck
        expr: max by (job) (raftlock_oldest_waiter_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A lock has kept callers waiting for more than five minutes."

      - alert: RaftlockDeadlock
        expr: max by (job) (max_over_time(raftlock_deadlocks[2m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Holders of locks wait for each other. The status page and raftlock top name them."

      - alert: RaftlockQueuesGrow
        expr: max by (job) (raftlock_waiters > 20 and deriv(raftlock_waiters[5m]) > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The number of waiters has been growing for five minutes."

      - alert: RaftlockItemsUnowned
        # A group whose instances are all gone has no series. Its items then count for an hour.
        expr: max by (job, name) (raftlock_group_unowned_items) > 0 or (max by (job, name) (max_over_time(raftlock_group_items[1h])) > 0 unless max by (job, name) (raftlock_group_items))
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} items of the group {{ $labels.name }} have no owner."

      - alert: RaftlockElectionHasNoLeader
        # A process that starts after the last leader has gone exports no series.
        expr: max by (job, name) (max_over_time(raftlock_election_has_leader[1h])) == 1 unless max by (job, name) (raftlock_election_has_leader) == 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The election {{ $labels.name }} has no leader."

      - alert: RaftlockJobRunsLong
        # After an hour, or after five minutes if it makes the job skip due times.
        expr: |
          (max by (job, name) (raftlock_job_running_seconds) > 3600
            or max by (job, name) (raftlock_job_running_seconds) > 300 and max by (job, name) (increase(raftlock_job_skipped_total[1h])) > 0)
          unless max by (job, name) (raftlock_job_running_seconds) < 3 * max by (job, name) (raftlock_job_last_success_duration_seconds)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A run of the scheduled job {{ $labels.name }} takes much longer than usual."

      - alert: RaftlockJobOnlySkips
        # Skipped due times are not overdue, so a job that never gets its lock needs this alert.
        expr: |
          max by (job, name) (increase(raftlock_job_skipped_total[1h])) > 0
          unless time() - max by (job, name) (raftlock_job_last_success_timestamp_seconds) < 3600
          unless max by (job, name) (raftlock_job_running_seconds)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The scheduled job {{ $labels.name }} has skipped due times, and has not succeeded for an hour."

      - alert: RaftlockJobOverdue
        expr: max by (job, name) (raftlock_job_overdue_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The scheduled job {{ $labels.name }} is more than five minutes overdue."

      - alert: RaftlockJobGaveUp
        expr: max by (job, name) (raftlock_job_gave_up_timestamp_seconds) > 0
        labels: {severity: warning}
        annotations:
          summary: "The scheduled job {{ $labels.name }} has given a run up."

      - alert: RaftlockJobRecordAhead
        expr: max by (job, name) (raftlock_job_record_ahead_seconds) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The scheduled job {{ $labels.name }} does not run, because its record is from the future."

      - alert: RaftlockCertificateExpires
        expr: raftlock_tls_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.side }} certificate of {{ $labels.instance }} expires within seven days."

      - alert: RaftlockCallerCertificateExpires
        expr: min by (job, caller) (raftlock_tls_caller_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of the caller {{ $labels.caller }} expires within seven days, or has expired."

      - alert: RaftlockHandshakesFail
        expr: rate(raftlock_tls_handshake_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "TLS handshakes keep failing at the {{ $labels.side }} port of {{ $labels.instance }}."

  - name: raftlock-arbiter
    interval: 10s # the default grace period is only a minute
    rules:
      - alert: RaftlockArbiterFailing
        expr: raftlock_arbiter_failing_seconds > raftlock_arbiter_grace_seconds / 6
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use the arbiter. If no voter can, locks stop when the grace period ends."

      - alert: RaftlockTakeoverMayHaveLost
        expr: time() - max by (job, reason) (raftlock_arbiter_takeover_timestamp_seconds{lossy="true"}) < 3600
        labels: {severity: warning}
        annotations:
          summary: "The cluster has recovered by a takeover ({{ $labels.reason }}), which may have lost locks or records."

      - alert: RaftlockArbiterOff
        expr: max by (job) (raftlock_arbiter_off) == 1
        for: 30m # it is off during the rollout that turns it on or off
        labels: {severity: warning}
        annotations:
          summary: "Not all members use the arbiter, so the cluster does not recover by itself."

      - alert: RaftlockArbiterLeavesRecordsOut
        expr: max by (job) (raftlock_arbiter_records_left_out) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} records of finished work do not fit into the arbiter's copy."
