# Each alert is silent at the first time, and fires at the second.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: the pods of one cluster are gone, and later the member of another stays down
    interval: 1m
    input_series:
      - {series: 'up{job="pods", instance="old"}', values: 1x5 stale}
      - {series: 'raftlock_build_info{job="pods", instance="old"}', values: 1x5 stale}
      - {series: 'up{job="pods", instance="new"}', values: _x10 0x30}
      - {series: 'up{job="fixed", instance="n1"}', values: 1x20 0x1500}
      - {series: 'raftlock_build_info{job="fixed", instance="n1"}', values: 1x20 stale}
    alert_rule_test:
      - {alertname: RaftlockAllMembersGone, eval_time: 7m}
      - alertname: RaftlockAllMembersGone
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: pods}
            exp_annotations: {summary: "No member of the cluster answers Prometheus."}
      - alertname: RaftlockAllMembersGone
        eval_time: 25h
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "No member of the cluster answers Prometheus."}
      - alertname: RaftlockMemberDown
        eval_time: 25h
        exp_alerts:
          - exp_labels: {severity: critical, job: fixed, instance: n1}
            exp_annotations: {summary: "n1 does not answer Prometheus."}

  - name: a rollout ends a pod, which stays a target for 90 s
    interval: 15s
    input_series:
      - {series: 'up{job="pods", instance="old"}', values: 1x3 0x6 stale}
      - {series: 'raftlock_build_info{job="pods", instance="old"}', values: 1x3 stale}
    alert_rule_test:
      - {alertname: RaftlockMemberDown, eval_time: 2m}
      - {alertname: RaftlockMemberDown, eval_time: 4m}

  - interval: 1m
    input_series:
      - {series: 'up{job="raftlock", instance="n1"}', values: 1 1 0x20}
      - {series: 'raftlock_build_info{job="raftlock", instance="n1", version="v1"}', values: 1 1 stale}
      - {series: 'up{job="raftlock", instance="n2"}', values: 1x22}
      - {series: 'raftlock_build_info{job="raftlock", instance="n2", version="v1"}', values: 1x22}
      - {series: 'up{job="other", instance="db"}', values: 0x22}
    alert_rule_test:
      - {alertname: RaftlockMemberDown, eval_time: 4m}
      - alertname: RaftlockMemberDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: raftlock, instance: n1}
            exp_annotations: {summary: "n1 does not answer Prometheus."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_raft_has_leader{job="raftlock", instance="n1"}', values: 1 0 1 0x5}
    alert_rule_test:
      - {alertname: RaftlockNoLeader, eval_time: 1m}
      - alertname: RaftlockNoLeader
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: raftlock, instance: n1}
            exp_annotations: {summary: "n1 has no leader, and cannot grant or renew locks."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_raft_leader_changes_total{job="raftlock", instance="n1"}', values: 1x15 2 2 2 2 2 3+1x10}
    alert_rule_test:
      - {alertname: RaftlockLeaderChangesOften, eval_time: 19m}
      - alertname: RaftlockLeaderChangesOften
        eval_time: 28m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, instance: n1}
            exp_annotations: {summary: "n1 has seen more than four new leaders in 15 minutes."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_peer_active{job="raftlock", instance="n1", peer="n3"}', values: 1 0x9}
      - {series: 'raftlock_peer_active{job="raftlock", instance="n1", peer="n2"}', values: 1x10}
      - {series: 'raftlock_raft_is_leader{job="raftlock", instance="n1"}', values: 1x10}
      - {series: 'raftlock_peer_active{job="raftlock", instance="n3", peer="n1"}', values: 0x10}
      - {series: 'raftlock_raft_is_leader{job="raftlock", instance="n3"}', values: 0x10}
    alert_rule_test:
      - {alertname: RaftlockPeerUnreachable, eval_time: 2m}
      - alertname: RaftlockPeerUnreachable
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, instance: n1, peer: n3}
            exp_annotations: {summary: "The leader does not reach n3."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_peer_lag_entries{job="raftlock", instance="n1", peer="n3"}', values: 5 2000+500x10}
      - {series: 'raftlock_peer_lag_entries{job="raftlock", instance="n1", peer="n2"}', values: 5x11}
    alert_rule_test:
      - {alertname: RaftlockPeerLags, eval_time: 5m}
      - alertname: RaftlockPeerLags
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, instance: n1, peer: n3}
            exp_annotations: {summary: "n3 is more than 1000 log entries behind the leader."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_peer_refusals_total{job="raftlock", instance="n1", reason="disk_lost"}', values: 0+60x20}
      - {series: 'raftlock_peer_refusals_total{job="raftlock", instance="n1", reason="not_started"}', values: 0+60x20}
    alert_rule_test:
      - {alertname: RaftlockPeerRefused, eval_time: 5m}
      - alertname: RaftlockPeerRefused
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, instance: n1, reason: disk_lost}
            exp_annotations: {summary: "n1 keeps refusing another member: disk_lost."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_disk_hung{job="raftlock", instance="n1"}', values: 0 1 0 1x5}
    alert_rule_test:
      - {alertname: RaftlockDiskHung, eval_time: 1m}
      - alertname: RaftlockDiskHung
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: raftlock, instance: n1}
            exp_annotations: {summary: "The disk of n1 does not finish a write."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_wal_fsync_duration_seconds_bucket{job="raftlock", instance="n1", le="0.05"}', values: 0+100x10 1000x20}
      - {series: 'raftlock_wal_fsync_duration_seconds_bucket{job="raftlock", instance="n1", le="0.5"}', values: 0+100x31}
      - {series: 'raftlock_wal_fsync_duration_seconds_bucket{job="raftlock", instance="n1", le="+Inf"}', values: 0+100x31}
    alert_rule_test:
      - {alertname: RaftlockDiskSlow, eval_time: 10m}
      - alertname: RaftlockDiskSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, instance: n1}
            exp_annotations: {summary: "The disk of n1 takes more than 50 ms for a write."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_grants_ended_total{job="raftlock", instance="n1", reason="expired"}', values: 0x10 1x5 2+2x10}
      - {series: 'raftlock_grants_ended_total{job="raftlock", instance="n1", reason="released"}', values: 0+900x30}
    alert_rule_test:
      - {alertname: RaftlockLocksExpire, eval_time: 14m}
      - alertname: RaftlockLocksExpire
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock}
            exp_annotations: {summary: "More than five locks expired without a release in 10 minutes."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_client_locks_lost_total{job="raftlock", instance="n1"}', values: 0x5 1x5}
      - {series: 'raftlock_local_locks_lost_total{job="raftlock", instance="n2"}', values: 0x11}
    alert_rule_test:
      - {alertname: RaftlockHolderLostLock, eval_time: 5m}
      - alertname: RaftlockHolderLostLock
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, instance: n1}
            exp_annotations: {summary: "n1 lost a lock while it was working under it."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_client_acquires_shed_total{job="raftlock", instance="n1"}', values: 0x5 900x5}
      - {series: 'raftlock_acquires_shed_total{job="raftlock", instance="n2"}', values: 0x5 900x5}
      - {series: 'raftlock_acquires_shed_total{job="raftlock", instance="n3"}', values: 900x11}
    alert_rule_test:
      - {alertname: RaftlockShedsAcquires, eval_time: 5m}
      - alertname: RaftlockShedsAcquires
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, instance: n1}
            exp_annotations: {summary: "n1 sheds acquires, because more come than the cluster can serve."}
          - exp_labels: {severity: warning, job: raftlock, instance: n2}
            exp_annotations: {summary: "n2 sheds acquires, because more come than the cluster can serve."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_oldest_waiter_seconds{job="raftlock", instance="n1"}', values: 0+60x10}
    alert_rule_test:
      - {alertname: RaftlockWaiterStuck, eval_time: 5m}
      - alertname: RaftlockWaiterStuck
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock}
            exp_annotations: {summary: "A lock has kept callers waiting for more than five minutes."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_deadlocks{job="raftlock", instance="n1"}', values: 0 0 0 1 0x6}
      - {series: 'raftlock_deadlocks{job="raftlock", instance="n2"}', values: 0x10}
    alert_rule_test:
      - {alertname: RaftlockDeadlock, eval_time: 2m}
      - alertname: RaftlockDeadlock
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock}
            exp_annotations: {summary: "Holders of locks wait for each other. The status page and raftlock top name them."}
      - {alertname: RaftlockDeadlock, eval_time: 7m}

  - interval: 1m
    input_series:
      - {series: 'raftlock_waiters{job="raftlock", instance="n1"}', values: 50x15 60+10x15}
    alert_rule_test:
      - {alertname: RaftlockQueuesGrow, eval_time: 14m}
      - alertname: RaftlockQueuesGrow
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock}
            exp_annotations: {summary: "The number of waiters has been growing for five minutes."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_tls_certificate_expiry_timestamp_seconds{job="raftlock", instance="n1", side="peer"}', values: 605100x10}
      - {series: 'raftlock_tls_certificate_expiry_timestamp_seconds{job="raftlock", instance="n1", side="client"}', values: 9000000x10}
    alert_rule_test:
      - {alertname: RaftlockCertificateExpires, eval_time: 4m}
      - alertname: RaftlockCertificateExpires
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, instance: n1, side: peer}
            exp_annotations: {summary: "The peer certificate of n1 expires within seven days."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_tls_caller_certificate_expiry_timestamp_seconds{job="raftlock", instance="n1", caller="billing"}', values: 605100x10}
      - {series: 'raftlock_tls_caller_certificate_expiry_timestamp_seconds{job="raftlock", instance="n2", caller="billing"}', values: 605100x10}
      - {series: 'raftlock_tls_caller_certificate_expiry_timestamp_seconds{job="raftlock", instance="n1", caller="shop"}', values: 9000000x10}
    alert_rule_test:
      - {alertname: RaftlockCallerCertificateExpires, eval_time: 4m}
      - alertname: RaftlockCallerCertificateExpires
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, caller: billing}
            exp_annotations: {summary: "The certificate of the caller billing expires within seven days, or has expired."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_two_clusters{job="raftlock", instance="n1"}', values: 0x5 1x20}
      - {series: 'raftlock_two_clusters{job="raftlock", instance="n2"}', values: 0x25}
      - {series: 'raftlock_failure_tolerance{job="raftlock", instance="n1"}', values: 1x5 0x20}
      - {series: 'raftlock_failure_tolerance{job="staging", instance="s1"}', values: 0x25}
    alert_rule_test:
      - {alertname: RaftlockTwoClusters, eval_time: 5m}
      - alertname: RaftlockTwoClusters
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: raftlock}
            exp_annotations: {summary: "The addresses behind Join lead to two clusters, which grant the same locks."}
      - {alertname: RaftlockSurvivesNoFailure, eval_time: 14m}
      - alertname: RaftlockSurvivesNoFailure
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock}
            exp_annotations: {summary: "The cluster has lost voters, and the next failure stops all locks."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_tls_handshake_failures_total{job="raftlock", instance="n1", side="client"}', values: 0 1x15 2+5x20}
    alert_rule_test:
      - {alertname: RaftlockHandshakesFail, eval_time: 14m}
      - alertname: RaftlockHandshakesFail
        eval_time: 32m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, instance: n1, side: client}
            exp_annotations: {summary: "TLS handshakes keep failing at the client port of n1."}

  - interval: 1m
    input_series:
      - {series: 'raftlock_job_overdue_seconds{job="raftlock", instance="n1", name="report"}', values: 0+60x10}
      - {series: 'raftlock_job_overdue_seconds{job="raftlock", instance="n2", name="report"}', values: 0+60x10}
      - {series: 'raftlock_job_overdue_seconds{job="raftlock", instance="n1", name="backup"}', values: 0x10}
      - {series: 'raftlock_job_gave_up_timestamp_seconds{job="raftlock", instance="n1", name="backup"}', values: _x3 1x3 stale}
      - {series: 'raftlock_job_record_ahead_seconds{job="raftlock", instance="n1", name="sync"}', values: _x3 9000-60x7}
    alert_rule_test:
      - {alertname: RaftlockJobGaveUp, eval_time: 9m}
      - alertname: RaftlockJobGaveUp
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, name: backup}
            exp_annotations: {summary: "The scheduled job backup has given a run up."}
      - {alertname: RaftlockJobRecordAhead, eval_time: 2m}
      - alertname: RaftlockJobRecordAhead
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, name: sync}
            exp_annotations: {summary: "The scheduled job sync does not run, because its record is from the future."}
      - {alertname: RaftlockJobOverdue, eval_time: 5m}
      - alertname: RaftlockJobOverdue
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, name: report}
            exp_annotations: {summary: "The scheduled job report is more than five minutes overdue."}

  - name: long runs
    interval: 1m
    input_series:
      - {series: 'raftlock_job_running_seconds{job="raftlock", instance="n1", name="first"}', values: 0+60x70}
      - {series: 'raftlock_job_running_seconds{job="raftlock", instance="n1", name="slow"}', values: 0+60x70}
      - {series: 'raftlock_job_last_success_duration_seconds{job="raftlock", instance="n1", name="slow"}', values: 4000x70}
      - {series: 'raftlock_job_running_seconds{job="raftlock", instance="n1", name="hung"}', values: 0+60x70}
      - {series: 'raftlock_job_last_success_duration_seconds{job="raftlock", instance="n1", name="hung"}', values: 2x70}
      - {series: 'raftlock_job_skipped_total{job="raftlock", instance="n1", name="hung"}', values: 0+1x70}
      - {series: 'raftlock_job_running_seconds{job="raftlock", instance="n1", name="overruns"}', values: 0+60x7 0+60x7 stale}
      - {series: 'raftlock_job_last_success_duration_seconds{job="raftlock", instance="n1", name="overruns"}', values: 450x70}
      - {series: 'raftlock_job_skipped_total{job="raftlock", instance="n1", name="overruns"}', values: 0+1x70}
    alert_rule_test:
      - {alertname: RaftlockJobRunsLong, eval_time: 5m}
      - alertname: RaftlockJobRunsLong
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, name: hung}
            exp_annotations: {summary: "A run of the scheduled job hung takes much longer than usual."}
      - alertname: RaftlockJobRunsLong
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, name: first}
            exp_annotations: {summary: "A run of the scheduled job first takes much longer than usual."}
          - exp_labels: {severity: warning, job: raftlock, name: hung}
            exp_annotations: {summary: "A run of the scheduled job hung takes much longer than usual."}

  - name: skipped due times
    interval: 1m
    input_series:
      - {series: 'raftlock_job_skipped_total{job="raftlock", instance="n1", name="blocked"}', values: 0+1x70}
      - {series: 'raftlock_job_last_success_timestamp_seconds{job="raftlock", instance="n1", name="blocked"}', values: 0x70}
      - {series: 'raftlock_job_skipped_total{job="raftlock", instance="n1", name="overruns"}', values: 0+1x70}
      - {series: 'raftlock_job_last_success_timestamp_seconds{job="raftlock", instance="n1", name="overruns"}', values: 0+60x70}
      - {series: 'raftlock_job_skipped_total{job="raftlock", instance="n1", name="running"}', values: 0+1x70}
      - {series: 'raftlock_job_running_seconds{job="raftlock", instance="n1", name="running"}', values: 0+60x70}
      - {series: 'raftlock_job_skipped_total{job="raftlock", instance="n1", name="rolled-back"}', values: 9x30 0x40}
    alert_rule_test:
      - {alertname: RaftlockJobOnlySkips, eval_time: 59m}
      - alertname: RaftlockJobOnlySkips
        eval_time: 67m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, name: blocked}
            exp_annotations: {summary: "The scheduled job blocked has skipped due times, and has not succeeded for an hour."}

  - name: elections
    interval: 1m
    input_series:
      - {series: 'raftlock_election_has_leader{job="raftlock", instance="n1", name="vacant"}', values: 1 1 0x8}
      - {series: 'raftlock_election_has_leader{job="raftlock", instance="n1", name="gone"}', values: 1 1 stale}
      - {series: 'raftlock_election_has_leader{job="raftlock", instance="n1", name="rolling"}', values: 1 0 1 0 0 1x5}
    alert_rule_test:
      - {alertname: RaftlockElectionHasNoLeader, eval_time: 4m}
      - alertname: RaftlockElectionHasNoLeader
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, name: gone}
            exp_annotations: {summary: "The election gone has no leader."}
          - exp_labels: {severity: warning, job: raftlock, name: vacant}
            exp_annotations: {summary: "The election vacant has no leader."}

  - name: items without an owner
    interval: 1m
    input_series:
      - {series: 'raftlock_group_items{job="raftlock", instance="n1", name="failing"}', values: 60x10}
      - {series: 'raftlock_group_unowned_items{job="raftlock", instance="n1", name="failing"}', values: 0 2x9}
      - {series: 'raftlock_group_items{job="raftlock", instance="n1", name="rolling"}', values: 60x10}
      - {series: 'raftlock_group_unowned_items{job="raftlock", instance="n1", name="rolling"}', values: 0 20 0 20 20 0x5}
      - {series: 'raftlock_group_items{job="raftlock", instance="n1", name="gone"}', values: 9 9 stale}
    alert_rule_test:
      - {alertname: RaftlockItemsUnowned, eval_time: 3m}
      - alertname: RaftlockItemsUnowned
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, name: failing}
            exp_annotations: {summary: "2 items of the group failing have no owner."}
          - exp_labels: {severity: warning, job: raftlock, name: gone}
            exp_annotations: {summary: "9 items of the group gone have no owner."}

  - name: the arbiter fails, and the alert follows the grace period
    interval: 1m
    input_series:
      - {series: 'raftlock_arbiter_failing_seconds{job="short", instance="n1"}', values: 0 9 11 0}
      - {series: 'raftlock_arbiter_grace_seconds{job="short", instance="n1"}', values: 60x3}
      - {series: 'raftlock_arbiter_failing_seconds{job="long", instance="n1"}', values: 0 9 69 0}
      - {series: 'raftlock_arbiter_grace_seconds{job="long", instance="n1"}', values: 600x3}
    alert_rule_test:
      - {alertname: RaftlockArbiterFailing, eval_time: 1m}
      - alertname: RaftlockArbiterFailing
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: short, instance: n1}
            exp_annotations: {summary: "n1 cannot use the arbiter. If no voter can, locks stop when the grace period ends."}
      - {alertname: RaftlockArbiterFailing, eval_time: 3m}

  - name: a takeover loses nothing, and a later one may have
    interval: 1m
    input_series:
      - {series: 'raftlock_arbiter_takeover_timestamp_seconds{job="raftlock", instance="n1", reason="pair", lossy="false"}', values: 0x4 stale}
      - {series: 'raftlock_arbiter_takeover_timestamp_seconds{job="raftlock", instance="n2", reason="abandoned", lossy="true"}', values: _x5 300x70}
      - {series: 'raftlock_arbiter_takeover_timestamp_seconds{job="raftlock", instance="n3", reason="abandoned", lossy="true"}', values: _x5 300x70}
    alert_rule_test:
      - {alertname: RaftlockTakeoverMayHaveLost, eval_time: 3m}
      - alertname: RaftlockTakeoverMayHaveLost
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock, reason: abandoned}
            exp_annotations: {summary: "The cluster has recovered by a takeover (abandoned), which may have lost locks or records."}
      - {alertname: RaftlockTakeoverMayHaveLost, eval_time: 70m}

  - name: the arbiter stays off, and its copy is full
    interval: 1m
    input_series:
      - {series: 'raftlock_arbiter_off{job="raftlock", instance="n1"}', values: 1x40}
      - {series: 'raftlock_arbiter_off{job="staging", instance="s1"}', values: 1x10 0x30}
      - {series: 'raftlock_arbiter_records_left_out{job="raftlock", instance="n1"}', values: 0x5 12x35}
    alert_rule_test:
      - {alertname: RaftlockArbiterOff, eval_time: 29m}
      - alertname: RaftlockArbiterOff
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock}
            exp_annotations: {summary: "Not all members use the arbiter, so the cluster does not recover by itself."}
      - {alertname: RaftlockArbiterLeavesRecordsOut, eval_time: 10m}
      - alertname: RaftlockArbiterLeavesRecordsOut
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: raftlock}
            exp_annotations: {summary: "12 records of finished work do not fit into the arbiter's copy."}
