# docs/alerts.md is generated from these annotations, and explains how to turn their paths into URLs.
groups:
  - name: quorate
    rules:
      - alert: QuorateNodeDown
        expr: up{job=~"quorate.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape the node.
          cause: The process has exited or hangs, or its metrics port is unreachable.
          fix: Check the process and the network. If the node stopped itself, its last log message names the cause. Correct
            that and restart the node.
          guide: docs/troubleshooting.md#a-node-has-exited
          runbook_url: docs/alerts.md#quoratenodedown

      # With discovery by DNS, a pod without an address has no `up` series. One cluster of several is missed for a day.
      # If Kafka has the majority of the voters, QuorateVoterWithoutTarget warns instead.
      - alert: QuorateNoTargets
        expr: |
          ((count by (job) (last_over_time(up{job=~"quorate.*"}[1d])) unless count by (job) (up{job=~"quorate.*"}))
           or on () absent(up{job=~"quorate.*"}))
          unless min by (job) (last_over_time(quorate_controller_kafka_voters[1d]) / last_over_time(quorate_quorum_voters[1d])) > 0.5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no scrape targets for the cluster.
          cause: All pods are gone, service discovery is broken, or no job name starts with `quorate`.
          fix: Check the pods and the scrape configuration. If you deleted one of several clusters on purpose, the alert
            clears after a day.
          guide: docs/monitoring.md#prometheus-and-grafana
          runbook_url: docs/alerts.md#quoratenotargets

      # A target that does not respond may be a voter, and raises QuorateNodeDown. Kafka's voters are no targets.
      - alert: QuorateVoterWithoutTarget
        expr: |
          max by (job) (
            (quorate_quorum_voters - quorate_controller_kafka_voters or quorate_quorum_voters)
            and on (job, instance) (quorate_controller_active == 1 or quorate_controller_follows_kafka == 1 or quorate_zookeeper_leader == 1)
          )
          > sum by (job) (quorate_quorum_voter) + sum by (job) (up{job=~"quorate.*"} == bool 0)
          or (min by (job) (last_over_time(quorate_controller_kafka_voters[1d]) / last_over_time(quorate_quorum_voters[1d])) > 0.5
              unless on (job) up)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A voter is missing from the scrape targets.
          cause: The voter's pod has no address, was scaled away while it was still a voter, or is not in the scrape
            configuration.
          fix: Start the pod or add the target. If the voter is gone permanently, remove it with `quorate quorum
            remove-controller`.
          guide: docs/nodes.md#decommission-a-controller
          runbook_url: docs/alerts.md#quoratevoterwithouttarget

      # A controller that follows a growing log has a leader, which may be one of Kafka's controllers.
      # If no controller responds, but Kafka had the majority or led a standby, only QuorateNodeDown fires, for a week.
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
          unless on (job) (
            (last_over_time(quorate_controller_kafka_voters[7d]) > 0 or last_over_time(quorate_controller_follows_kafka[7d]) == 1)
            and on (job, instance) up
            unless on (job) quorate_controller_active
            unless on (job) (
              last_over_time(quorate_controller_kafka_voters[7d]) / last_over_time(quorate_quorum_voters[7d]) <= 0.5
              and on (job, instance) up
            )
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: There is no active controller, so metadata cannot change.
          cause: A majority of the voters is down, cannot communicate, or cannot write to disk.
          fix: Run `quorate quorum status`, and start a majority of the controllers. Use disaster recovery only if a majority
            is permanently lost.
          guide: docs/recovery.md
          runbook_url: docs/alerts.md#quoratenoactivecontroller

      # Before a migration's copy and after its rollback, one broker is active beside the quorum's leader.
      - alert: QuorateSeveralActiveControllers
        expr: |
          sum by (job) (quorate_controller_active unless on (job, instance) quorate_migration_broker_is_controller == 1) > 1
          or sum by (job) (quorate_controller_active and on (job, instance) quorate_quorum_voter) > 1
          or (sum by (job) (quorate_controller_active) > 0 and on (job) quorate_controller_follows_kafka == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Several controllers are active at once (split brain).
          cause: The controllers form separate quorums, for example after being formatted separately, or one Prometheus job
            covers several clusters.
          fix: Run `quorate quorum status` with every controller in `--bootstrap`, and follow its advice. Delete no data
            directory until you know which quorum the brokers follow. Give each cluster its own Prometheus job.
          guide: docs/recovery.md
          runbook_url: docs/alerts.md#quorateseveralactivecontrollers

      - alert: QuorateVoterMissing
        expr: |
          max by (job) (quorate_quorum_voters and on (job, instance) (quorate_controller_active == 1 or quorate_zookeeper_leader == 1)) - 1
          > sum by (job) (quorate_quorum_replica_fetch_age_seconds{kind="voter"} < bool 10)
          or max by (job) (quorate_quorum_replica_fetch_age_seconds{kind="voter"} and on (job, instance) quorate_controller_follows_kafka == 1) >= 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A voter is not fetching from the leader.
          cause: The voter is down, cannot connect or authenticate to the leader, or has lost its disk.
          fix: Run `quorate quorum status` to identify the voter, and read its log. Restart or replace it before you restart
            any other voter.
          guide: docs/recovery.md#a-voter-that-lost-its-disk
          runbook_url: docs/alerts.md#quoratevotermissing

      - alert: QuorateVoterLagging
        expr: max by (job, replica) (quorate_quorum_replica_lag_records{kind="voter"}) > 1000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A voter is more than 1,000 records behind, so one more failure may stop all writes.
          cause: The voter is down or still catching up, or its disk or network is too slow.
          fix: Check the voter's process, disk and network. Run `quorate cluster ok-to-stop --controller ID` before you restart
            another voter.
          guide: docs/operations.md#rolling-restart
          runbook_url: docs/alerts.md#quoratevoterlagging

      - alert: QuorateStandbyNotFollowing
        expr: |
          changes(quorate_quorum_high_watermark[2m]) == 0
          and on (job, instance) (quorate_quorum_voter == 0 and quorate_controller_active)
          and on (job) changes(quorate_quorum_high_watermark[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A standby or observer controller has stopped replicating the metadata log.
          cause: The controller cannot reach the leader, is not authorized to fetch, or cannot store or replay the next
            record.
          fix: Read the reason from the controller's `/readyz` endpoint and its log, and correct it.
          guide: docs/standby.md#what-to-watch
          runbook_url: docs/alerts.md#quoratestandbynotfollowing

      - alert: QuorateFrequentElections
        expr: sum by (job) (increase(quorate_quorum_elections_won_total[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: The quorum has elected more than three leaders in ten minutes.
          cause: Voters are restarting, or a slow disk, CPU starvation or packet loss makes fetches time out.
          fix: The voters' logs give the reason for each election. Correct that fault. If the network is always slow, raise
            `controller.quorum.fetch.timeout.ms`, or `quorate.fetch.timeout.ms` in an ensemble.
          guide: docs/limits.md
          runbook_url: docs/alerts.md#quoratefrequentelections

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
          summary: Partitions have no leader.
          cause: Every replica that is eligible to lead is on a fenced broker or a failed disk, or crashes have left no
            eligible replica.
          fix: Run `quorate brokers list`, and start the fenced brokers. If they cannot return, or a partition stays
            offline, elect the replica with the longest log, which may lose messages.
          guide: docs/leaders.md#elect-the-longest-log
          runbook_url: docs/alerts.md#quorateofflinepartitions

      - alert: QuorateUnderMinIsrPartitions
        expr: |
          (max by (job) (quorate_controller_under_min_isr_partitions and on (job, instance) quorate_controller_active == 1)
           or max by (job) (quorate_controller_under_min_isr_partitions and on (job, instance) changes(quorate_quorum_high_watermark[2m]) > 0)) > 0
          unless on (job) quorate_migration_broker_is_controller == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Partitions reject writes with acks=all.
          cause: Partitions have no leader, or fewer in-sync replicas than `min.insync.replicas` requires. Brokers are down,
            their disks hang, or followers cannot reach the leader. The brokers outside the ISR need not be the faulty ones.
          fix: Pause any rolling restart. Run `quorate cluster health`, which names the broker, disk or connection to repair.
            Do not restart a leader on a guess, because it may have the only copy of recent messages.
          guide: docs/troubleshooting.md#running-brokers-are-out-of-sync
          runbook_url: docs/alerts.md#quorateunderminisrpartitions

      - alert: QuorateUnderReplicatedPartitions
        expr: |
          (max by (job) (quorate_controller_under_replicated_partitions and on (job, instance) quorate_controller_active == 1)
           or max by (job) (quorate_controller_under_replicated_partitions and on (job, instance) changes(quorate_quorum_high_watermark[2m]) > 0)) > 0
          unless on (job) quorate_migration_broker_is_controller == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Replicas are out of sync.
          cause: A broker is down or catching up, its disk hangs, or it cannot fetch from a leader. The leader may be at
            fault.
          fix: Run `quorate cluster health`, which names the broker, disk or connection to repair. Drain a broker that will
            not return.
          guide: docs/troubleshooting.md#running-brokers-are-out-of-sync
          runbook_url: docs/alerts.md#quorateunderreplicatedpartitions

      - alert: QuorateReassignmentSlow
        expr: |
          (max by (job) (quorate_controller_reassigning_partitions and on (job, instance) quorate_controller_active == 1)
           or max by (job) (quorate_controller_reassigning_partitions and on (job, instance) changes(quorate_quorum_high_watermark[2m]) > 0)) > 0
          unless on (job) quorate_migration_broker_is_controller == 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: Partition reassignments have been running for six hours.
          cause: The partitions are large, the throttle is too low for their write rate, or a target broker is down.
          fix: Run `quorate partitions reassign list`. Start the target brokers, raise the throttle, or cancel the
            reassignment.
          guide: docs/moving-replicas.md#the-throttle
          runbook_url: docs/alerts.md#quoratereassignmentslow

      # The second line is for a controller whose first sample has the election already.
      - alert: QuorateUncleanElection
        expr: |
          max by (job) (increase(quorate_controller_unclean_elections_total[1h])) > 0
          or max by (job) (quorate_controller_unclean_elections_total unless last_over_time(quorate_controller_unclean_elections_total[1d] offset 1h)) > 0
        labels: {severity: critical}
        annotations:
          summary: An unclean leader election may have lost acknowledged messages.
          cause: A replica that was not known to be complete became leader, for example because of
            `unclean.leader.election.enable` or an operator's request.
          fix: Search the controllers' logs for `Unclean leader election` to find the partitions, and tell the topics' owners.
            The alert clears after an hour.
          guide: docs/troubleshooting.md#unclean-elections
          runbook_url: docs/alerts.md#quorateuncleanelection

      - alert: QuorateMinInsyncReplicasLowered
        expr: |
          max by (job) (increase(quorate_controller_min_isr_lowered_total[1h])) > 0
          or max by (job) (quorate_controller_min_isr_lowered_total unless last_over_time(quorate_controller_min_isr_lowered_total[1d] offset 1h)) > 0
        labels: {severity: critical}
        annotations:
          summary: Writes may be acknowledged by fewer replicas than before.
          cause: Enabling eligible leader replicas replaced each broker's `min.insync.replicas` with a cluster-wide value that
            may be lower.
          fix: Read the values in the controller's log. Set the intended value, for example with `quorate configs alter
            --broker-defaults --add-config min.insync.replicas=2`.
          guide: docs/min-insync-replicas.md
          runbook_url: docs/alerts.md#quoratemininsyncreplicaslowered

      - alert: QuorateBrokerFenced
        expr: |
          (max by (job) (quorate_metadata_brokers{state="fenced"} and on (job, instance) quorate_controller_active == 1)
           or max by (job) (quorate_metadata_brokers{state="fenced"} and on (job, instance) changes(quorate_quorum_high_watermark[2m]) > 0)) > 0
          unless on (job) quorate_migration_broker_is_controller == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A broker is fenced.
          cause: The broker is stopped or still starting, or its heartbeats do not reach the active controller.
          fix: Run `quorate brokers list`. Start the broker, or check its connection to the controllers. If it was drained and
            removed, run `quorate brokers unregister --id ID`.
          guide: docs/broker-failover.md
          runbook_url: docs/alerts.md#quoratebrokerfenced

      - alert: QuorateControllerFault
        expr: quorate_controller_faults_total > 0
        labels: {severity: warning}
        annotations:
          summary: The controller hit an unexpected error.
          cause: This is a bug in Quorate.
          fix: Check the cluster with `quorate quorum status`. Report the error in the controller's log, with the output of
            `quorate --version`. The alert clears when the controller restarts.
          guide: docs/troubleshooting.md#a-node-has-exited
          runbook_url: docs/alerts.md#quoratecontrollerfault

      - alert: QuorateAuditLinesDropped
        expr: increase(quorate_controller_audit_lines_dropped_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: The audit log has a gap.
          cause: The audit log's disk is full or too slow, changes arrived faster than they could be logged, or a former
            leader could not tell whether its last requests were committed.
          fix: Free space on that disk, or move the audit log to a faster one. A line with a `dropped` field marks the gap.
          guide: docs/audit-log.md#a-slow-or-full-disk
          runbook_url: docs/alerts.md#quorateauditlinesdropped

      - alert: QuorateDiskLow
        expr: quorate_disk_low == 1
        labels: {severity: critical}
        annotations:
          summary: The node is low on disk space.
          cause: Free space is below `quorate.free.space.floor.bytes`, or a write failed for lack of space. A leader that
            cannot hand over rejects administrative writes. A follower keeps replicating until only its reserve is left.
          fix: Free some space or enlarge the volume, and the node resumes automatically. Never delete log segments or the
            newest snapshot.
          guide: docs/troubleshooting.md#full-disk
          runbook_url: docs/alerts.md#quoratedisklow

      - alert: QuorateDiskStalled
        expr: quorate_log_flush_overdue_seconds > 10
        labels: {severity: critical}
        annotations:
          summary: A disk flush hangs, so this node does not count towards a majority.
          cause: The disk or network volume has not completed an fsync for more than ten seconds.
          fix: Repair the storage or replace the node. Do not restart any other voter until then.
          guide: docs/troubleshooting.md#stalled-disk
          runbook_url: docs/alerts.md#quoratediskstalled

      - alert: QuorateSnapshotFailing
        expr: increase(quorate_snapshot_failures_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Snapshots cannot be written, so the log keeps growing.
          cause: The data directory is usually full or not writable.
          fix: Correct the error that the node's log reports. The node retries automatically.
          guide: docs/troubleshooting.md#full-disk
          runbook_url: docs/alerts.md#quoratesnapshotfailing

      - alert: QuorateDamagedFiles
        expr: quorate_damaged_files > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A node has found damage in its log or in a snapshot.
          cause: Bytes have changed on its disk. The node has replaced that part with a snapshot, so nothing is lost yet.
          fix: Check the disk, and the file that the node's log names. The alert ends at a restart that finds no damage.
          guide: docs/recovery-reference.md#a-damaged-directory
          runbook_url: docs/alerts.md#quoratedamagedfiles

      - alert: QuorateDiskSlow
        expr: quorate_disk_slow == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Disk flushes are slow.
          cause: The median of the last 20 flushes exceeds `quorate.slow.flush.ms`, or a flush is overdue.
          fix: Move the data directory to a faster disk, or move other workloads off its disk.
          guide: docs/limits.md
          runbook_url: docs/alerts.md#quoratediskslow

      - alert: QuorateMixedQuorumRefused
        expr: quorate_controller_mixed_quorum_findings{effect="refused"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: This controller is incompatible with the Kafka controllers in its quorum.
          cause: A setting or feature level of the cluster rules out this controller's current role.
          fix: Read the finding in the controller's log or in `quorate quorum status`. Correct it, or roll this voter back to
            Kafka.
          guide: docs/mixed-quorum.md
          runbook_url: docs/alerts.md#quoratemixedquorumrefused

      # A voter may be unfit for a while during a rolling change of a setting.
      - alert: QuorateVoterUnfit
        expr: quorate_controller_unfit == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: This voter declines leadership.
          cause: The voter has configuration drift, such as security settings that differ from the other voters', or the
            brokers could not reach it while it was the leader.
          fix: Run `quorate quorum status` for the reason. For drift, correct the configuration and restart the voter, or
            finish the rolling change. If brokers could not reach the voter, check its firewall, TLS, SASL and `super.users`
            settings, and then restart it.
          guide: docs/troubleshooting.md#a-voter-declines-the-leadership
          runbook_url: docs/alerts.md#quoratevoterunfit

      - alert: QuorateMigrationStalled
        expr: max by (job) (quorate_migration_stalled) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The quorum cannot write to ZooKeeper, which a rollback needs.
          cause: ZooKeeper is unreachable or rejects writes, or the quorum has lost its claim to be the controller in
            ZooKeeper.
          fix: Run `quorate migrate status` for the reason, and restore access to ZooKeeper.
          guide: docs/migration.md#troubleshooting
          runbook_url: docs/alerts.md#quoratemigrationstalled

      # The lag returns to 0 after each batch of changes, also if the next one is waiting.
      - alert: QuorateMigrationLagging
        expr: max by (job) (max_over_time(quorate_migration_lag_seconds[2m])) > 60 unless on (job) quorate_migration_stalled == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: ZooKeeper is more than a minute behind the metadata log.
          cause: Metadata changes faster than the quorum can copy it to ZooKeeper.
          fix: Check ZooKeeper's latency, and postpone bulk changes until `quorate migrate status` shows that it has caught
            up.
          guide: docs/migration.md#troubleshooting
          runbook_url: docs/alerts.md#quoratemigrationlagging

      - alert: QuorateCertificateExpiresSoon
        expr: quorate_certificate_near_expiry_timestamp_seconds < time()
        labels: {severity: warning}
        annotations:
          summary: A certificate has less than 14 days and less than a quarter of its lifetime left.
          cause: The certificate has not been renewed, or the node rejected the renewal.
          fix: Renew the certificate that the node's log names, and rename the new file over the old one. No restart is
            needed.
          guide: docs/certificates.md
          runbook_url: docs/alerts.md#quoratecertificateexpiressoon

      - alert: QuorateCertificateExpired
        expr: quorate_certificate_expiration_timestamp_seconds - time() < 0
        labels: {severity: critical}
        annotations:
          summary: A certificate has expired, so new TLS connections fail.
          cause: The certificate was not renewed in time, or the node rejected the renewal.
          fix: Renew the certificate that the node's log names, and rename the new file over the old one. No restart is
            needed.
          guide: docs/certificates.md
          runbook_url: docs/alerts.md#quoratecertificateexpired

      - alert: QuorateCertificateRenewalRefused
        expr: quorate_certificate_renewal_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node rejected a new keystore or truststore, and still uses the old one.
          cause: The new file cannot be read, or TLS connections would fail with it.
          fix: Correct the problem that the node's log reports. Do so before the next restart, because the old certificate
            exists only in memory.
          guide: docs/certificates.md
          runbook_url: docs/alerts.md#quoratecertificaterenewalrefused

  # The rules above for targets, voters, elections, disks and certificates also hold for members.
  - name: quorate-ensemble
    rules:
      - alert: QuorateEnsembleNoLeader
        expr: count by (job) (up{job=~"quorate-ensemble.*"}) unless on (job) quorate_zookeeper_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The ensemble has no leader, and serves no clients.
          cause: A majority of the members is down or cannot communicate. At the first start, one missing member is enough.
          fix: Run `quorate quorum status`, and start the missing members. Recover the ensemble only if a majority is
            permanently lost.
          guide: docs/ensemble-recovery.md
          runbook_url: docs/alerts.md#quorateensemblenoleader

      - alert: QuorateEnsembleSeveralLeaders
        expr: sum by (job) (quorate_zookeeper_leader) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Several ensemble members are leaders at once (split brain).
          cause: The members form separate ensembles, or one Prometheus job covers several ensembles.
          fix: Run `quorate quorum status`, decide which data tree to keep, and rejoin the other members to that ensemble.
          guide: docs/ensemble.md#split-brain-members-with-different-trees
          runbook_url: docs/alerts.md#quorateensembleseveralleaders

      # A member that waits for its peers has no metrics yet.
      - alert: QuorateEnsembleMemberNotServing
        expr: up{job=~"quorate-ensemble.*"} == 1 unless on (job, instance) quorate_zookeeper_serving == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An ensemble member is running, but does not serve clients.
          cause: The member is waiting for its peers, is catching up, or cannot reach the leader.
          fix: Read the reason from the member's `/readyz` endpoint, and correct it. Do not restart any other member until
            then.
          guide: docs/ensemble.md#probes
          runbook_url: docs/alerts.md#quorateensemblemembernotserving

      - alert: QuorateEnsembleEvenVoters
        expr: max by (job) (quorate_quorum_voters and on (job, instance) quorate_zookeeper_leader == 1) % 2 == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The ensemble has an even number of voters.
          cause: A member has lost its vote, or a membership change is unfinished.
          fix: Compare the voters in `quorate quorum status` with the intended members, and add or remove one. Four voters
            tolerate no more failures than three.
          guide: docs/ensemble.md
          runbook_url: docs/alerts.md#quorateensembleevenvoters

      - alert: QuorateEnsembleTreeAlmostFull
        expr: max by (job) (quorate_zookeeper_tree_bytes / quorate_zookeeper_tree_limit_bytes) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The data tree is above 80% of its size limit.
          cause: The znodes are approaching `quorate.tree.max.bytes`. At the limit, writes that enlarge the tree fail.
          fix: Delete unused znodes. Alternatively, raise the limit on every member, provided that the members have enough
            memory.
          guide: docs/zoo-cfg.md
          runbook_url: docs/alerts.md#quorateensembletreealmostfull

      # Every cluster needs a recent backup, so this also fires if there never was one, or if nothing reports it.
      # The times come from the node exporter's textfile collector, or from kube-state-metrics. See docs/monitoring.md.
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
          summary: The cluster has no backup from the last three hours.
          cause: Backups are not scheduled or are failing, or their metrics do not reach Prometheus.
          fix: Check the systemd timer or the CronJob, and its log. If backups succeed, check the node exporter's textfile
            collector or kube-state-metrics.
          guide: docs/deploy.md#scheduled-backups
          runbook_url: docs/alerts.md#quoratebackuptooold

      # The gauge is absent while a verification runs.
      # On Kubernetes, it fires if a node's last job has ended, and none has succeeded since it was scheduled.
      - alert: QuorateVerificationFailed
        expr: |
          last_over_time(quorate_backup_directory_damaged[2h]) == 1
          or max by (namespace, cronjob) (
            kube_cronjob_status_last_schedule_time{cronjob=~"quorate.*-verify-[0-9]+"}
            unless kube_cronjob_status_last_successful_time >= kube_cronjob_status_last_schedule_time
            unless kube_cronjob_status_active > 0
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node's directory has failed the checks of the scheduled backup.
          cause: A file is damaged or unreadable, so the node may be unable to restart. On Kubernetes, the job may also
            have been unable to run.
          fix: Run `quorate log verify` on the node's directory, and follow its advice before you restart the node.
          guide: docs/recovery-reference.md#a-damaged-directory
          runbook_url: docs/alerts.md#quorateverificationfailed

      - alert: QuorateBackupNotConfirmed
        expr: |
          max by (backup) (
            quorate_backup_leader_confirmed and time() - quorate_backup_last_success_timestamp_seconds < 3 * 3600
          ) == 0
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: Recent backups may lack acknowledged writes.
          cause: The backup was read from a data directory, for example through `--fallback-directory`, or no majority of
            the voters confirmed the leader that it was copied from.
          fix: Give the backup job `--bootstrap`, and make sure that it can reach and authenticate to the leader and a
            majority of the voters.
          guide: docs/operations.md#backup
          runbook_url: docs/alerts.md#quoratebackupnotconfirmed
