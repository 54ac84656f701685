groups:
  - name: quorate
    rules:
      - alert: QuorateNodeDown
        expr: up{job=~"quorate.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The node does not respond. Check its process and its log.

      # With discovery by DNS, a pod without an address has no `up` series. One cluster of several is missed for a day.
      - alert: QuorateNoTargets
        expr: |
          (count by (job) (last_over_time(up{job=~"quorate.*"}[1d])) unless count by (job) (up{job=~"quorate.*"}))
          or on () absent(up{job=~"quorate.*"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node of the cluster is a target any more. Check its pods and their discovery.

      # A target that does not respond may be a voter, and raises QuorateNodeDown. Kafka's voters are no targets.
      - alert: QuorateVoterWithoutTarget
        expr: |
          max by (job) (
            (quorate_quorum_voters - quorate_controller_kafka_voters or quorate_quorum_voters)
            and on (job, instance) (quorate_controller_active == 1 or quorate_controller_follows_kafka == 1 or quorate_zookeeper_leader == 1)
          )
          > sum by (job) (quorate_quorum_voter) + sum by (job) (up{job=~"quorate.*"} == bool 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A voter is no target. Start its pod, or run `quorate quorum remove-controller` if it was scaled away.

      # A controller that follows a growing log has a leader, which may be one of Kafka's controllers.
      - alert: QuorateNoActiveController
        expr: |
          count by (job) (up{job=~"quorate.*", job!~"quorate-ensemble.*"})
          unless on (job) quorate_controller_active == 1
          unless on (job) quorate_controller_follows_kafka == 1
          unless on (job) (
            quorate_controller_active == 0
            and on (job, instance) quorate_quorum_role{quorate_quorum_role="follower"} == 1
            and on (job, instance) changes(quorate_quorum_high_watermark[2m]) > 0
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Metadata cannot change. Start a majority of the controllers.

      # Before a migration's copy and after its rollback, one broker is active beside the quorum's leader.
      - alert: QuorateSeveralActiveControllers
        expr: |
          sum by (job) (quorate_controller_active unless on (job, instance) quorate_migration_broker_is_controller == 1) > 1
          or sum by (job) (quorate_controller_active and on (job, instance) quorate_quorum_voter) > 1
          or (sum by (job) (quorate_controller_active) > 0 and on (job) quorate_controller_follows_kafka == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The controllers form several quorums. Run `quorate quorum status`.

      - alert: QuorateVoterMissing
        expr: |
          max by (job) (quorate_quorum_voters and on (job, instance) (quorate_controller_active == 1 or quorate_zookeeper_leader == 1)) - 1
          > sum by (job) (quorate_quorum_replica_fetch_age_seconds{kind="voter"} < bool 10)
          or max by (job) (quorate_quorum_replica_fetch_age_seconds{kind="voter"} and on (job, instance) quorate_controller_follows_kafka == 1) >= 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A voter does not fetch from the leader. Run `quorate quorum status`.

      - alert: QuorateVoterLagging
        expr: max by (job, replica) (quorate_quorum_replica_lag_records{kind="voter"}) > 1000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: One more failure may stop all writes. Check the disk and network of this voter.

      - alert: QuorateStandbyNotFollowing
        expr: |
          changes(quorate_quorum_high_watermark[2m]) == 0
          and on (job, instance) (quorate_quorum_voter == 0 and quorate_controller_active)
          and on (job) changes(quorate_quorum_high_watermark[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The log grows, but not on this controller without a vote. Its /readyz says why.

      - alert: QuorateFrequentElections
        expr: sum by (job) (increase(quorate_quorum_elections_won_total[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: Leadership is unstable. The controllers' logs give the reason for each election.

      # The active controller's counts decide. While one of Kafka's controllers leads, those of nodes that follow it do.
      # While a broker is the controller, the log of a migration's quorum does not describe the cluster.
      - alert: QuorateOfflinePartitions
        expr: |
          (max by (job) (quorate_controller_offline_partitions and on (job, instance) quorate_controller_active == 1)
           or max by (job) (quorate_controller_offline_partitions and on (job, instance) changes(quorate_quorum_high_watermark[2m]) > 0)) > 0
          unless on (job) quorate_migration_broker_is_controller == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Partitions have no leader. Start the brokers that hold them.

      - alert: QuorateUnderMinIsrPartitions
        expr: |
          (max by (job) (quorate_controller_under_min_isr_partitions and on (job, instance) quorate_controller_active == 1)
           or max by (job) (quorate_controller_under_min_isr_partitions and on (job, instance) changes(quorate_quorum_high_watermark[2m]) > 0)) > 0
          unless on (job) quorate_migration_broker_is_controller == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Partitions reject writes with acks=all. Start the brokers that hold them, or find out why they lag.

      - alert: QuorateUnderReplicatedPartitions
        expr: |
          (max by (job) (quorate_controller_under_replicated_partitions and on (job, instance) quorate_controller_active == 1)
           or max by (job) (quorate_controller_under_replicated_partitions and on (job, instance) changes(quorate_quorum_high_watermark[2m]) > 0)) > 0
          unless on (job) quorate_migration_broker_is_controller == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Replicas are out of sync. Run `quorate topics describe --under-replicated-partitions`.

      - alert: QuorateReassignmentSlow
        expr: |
          (max by (job) (quorate_controller_reassigning_partitions and on (job, instance) quorate_controller_active == 1)
           or max by (job) (quorate_controller_reassigning_partitions and on (job, instance) changes(quorate_quorum_high_watermark[2m]) > 0)) > 0
          unless on (job) quorate_migration_broker_is_controller == 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: Partitions have been moving for six hours. Run `quorate partitions reassign list`, and check the throttle.

      # The second line is for a controller whose first sample has the election already.
      - alert: QuorateUncleanElection
        expr: |
          max by (job) (increase(quorate_controller_unclean_elections_total[1h])) > 0
          or max by (job) (quorate_controller_unclean_elections_total unless last_over_time(quorate_controller_unclean_elections_total[1d] offset 1h)) > 0
        labels: {severity: critical}
        annotations:
          summary: Acknowledged messages may be lost. The controllers' logs name the partitions.

      - alert: QuorateMinInsyncReplicasLowered
        expr: |
          max by (job) (increase(quorate_controller_min_isr_lowered_total[1h])) > 0
          or max by (job) (quorate_controller_min_isr_lowered_total unless last_over_time(quorate_controller_min_isr_lowered_total[1d] offset 1h)) > 0
        labels: {severity: critical}
        annotations:
          summary: Writes may be acknowledged with fewer replicas than before. The controller's log has the values and the remedy.

      - alert: QuorateBrokerFenced
        expr: |
          (max by (job) (quorate_metadata_brokers{state="fenced"} and on (job, instance) quorate_controller_active == 1)
           or max by (job) (quorate_metadata_brokers{state="fenced"} and on (job, instance) changes(quorate_quorum_high_watermark[2m]) > 0)) > 0
          unless on (job) quorate_migration_broker_is_controller == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A broker is down. Run `quorate brokers list`.

      - alert: QuorateControllerFault
        expr: quorate_controller_faults_total > 0
        labels: {severity: warning}
        annotations:
          summary: The controller met a bug. Its log has the details.

      - alert: QuorateAuditLinesDropped
        expr: increase(quorate_controller_audit_lines_dropped_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: The audit log has a gap. Check the disk of its file.

      - alert: QuorateDiskLow
        expr: quorate_disk_low == 1
        labels: {severity: critical}
        annotations:
          summary: The node refuses writes. Free some space or enlarge the volume.

      - alert: QuorateDiskStalled
        expr: quorate_log_flush_overdue_seconds > 10
        labels: {severity: critical}
        annotations:
          summary: A flush does not end, so this node does not count towards a majority. Restart no other voter.

      - alert: QuorateSnapshotFailing
        expr: increase(quorate_snapshot_failures_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Snapshots cannot be written, so the log grows. The node's log has the reason.

      - alert: QuorateDiskSlow
        expr: quorate_disk_slow == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Flushes take longer than quorate.slow.flush.ms. Use a faster disk.

      - alert: QuorateMixedQuorumRefused
        expr: quorate_controller_mixed_quorum_findings{effect="refused"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: This controller does not fit the quorum of Kafka's controllers. Its log and /readyz say why.

      # A voter may be unfit for a while during a rolling change of a setting.
      - alert: QuorateVoterUnfit
        expr: quorate_controller_unfit == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: This voter would do harm as the active controller, so it only votes. `quorate quorum status` says why.

      - alert: QuorateMigrationStalled
        expr: max by (job) (quorate_migration_stalled) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The quorum cannot write to ZooKeeper, which a rollback needs. Run `quorate migrate status`.

      # The lag returns to 0 after each batch of changes, also if the next one is waiting.
      - alert: QuorateMigrationLagging
        expr: max by (job) (max_over_time(quorate_migration_lag_seconds[2m])) > 60 unless on (job) quorate_migration_stalled == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: ZooKeeper is over a minute behind the log. Run `quorate migrate status`.

      - alert: QuorateCertificateExpiresSoon
        expr: quorate_certificate_expiration_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate expires within 14 days. Renew it; the node's log names it.

      - alert: QuorateCertificateExpired
        expr: quorate_certificate_expiration_timestamp_seconds - time() < 0
        labels: {severity: critical}
        annotations:
          summary: New connections fail. Renew the certificate; the node's log names it.

      - alert: QuorateCertificateRenewalRefused
        expr: quorate_certificate_renewal_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A renewal would not work; the node's log says why. Correct it before the next restart.

  # The rules above for targets, voters, elections, disks and certificates also hold for members.
  - name: quorate-ensemble
    rules:
      - alert: QuorateEnsembleNoLeader
        expr: count by (job) (up{job=~"quorate-ensemble.*"}) unless on (job) quorate_zookeeper_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No client is served. Run `quorate quorum status`, which names the remedy.

      - alert: QuorateEnsembleSeveralLeaders
        expr: sum by (job) (quorate_zookeeper_leader) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The members form rival ensembles. Run `quorate quorum status`.

      # A member that waits for its peers has no metrics yet.
      - alert: QuorateEnsembleMemberNotServing
        expr: up{job=~"quorate-ensemble.*"} == 1 unless on (job, instance) quorate_zookeeper_serving == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The member runs, but does not serve or vote. Its /readyz says why. Restart no other member.

      - alert: QuorateEnsembleEvenVoters
        expr: max by (job) (quorate_quorum_voters and on (job, instance) quorate_zookeeper_leader == 1) % 2 == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The number of voters is even, so a member may have lost its vote. Run `quorate quorum status`.

      - alert: QuorateEnsembleTreeAlmostFull
        expr: max by (job) (quorate_zookeeper_tree_bytes / quorate_zookeeper_tree_limit_bytes) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: At its limit the tree may only shrink. Delete znodes, or raise the limit.

      # Every cluster needs a recent backup, so this also fires if there never was one, or if nothing reports it.
      # The times come from the node exporter's textfile collector, or from kube-state-metrics. See docs/deploy.md.
      # A CronJob counts for the targets of its namespace. Targets without that label need every CronJob of their name.
      - alert: QuorateBackupTooOld
        expr: |
          count by (job, namespace) (up{job=~"quorate.*"})
          unless on (job) label_replace(
            time() - max by (backup) (quorate_backup_last_success_timestamp_seconds) < 3 * 3600,
            "job", "$1", "backup", "(.+)")
          unless on (job, namespace) label_replace(
            time() - (
              max by (namespace, cronjob) (kube_cronjob_status_last_successful_time)
              or min by (cronjob) (kube_cronjob_status_last_successful_time)
            ) < 3 * 3600,
            "job", "$1", "cronjob", "(.+)-backup")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cluster has no backup from the last three hours. Check the timer or the CronJob, and its log.

      - alert: QuorateBackupNotConfirmed
        expr: |
          max by (backup) (
            quorate_backup_leader_confirmed and time() - quorate_backup_last_success_timestamp_seconds < 3 * 3600
          ) == 0
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: Recent backups may lack acknowledged writes. Check that the backup reaches the leader and most voters.
