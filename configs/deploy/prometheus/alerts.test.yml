# promtool test rules alerts.test.yml
# Except for those on backups, each alert is silent at minute 9 and fires at minute 18.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - series: up{job="quorate", instance="a"}
        values: 1x9 stale
      - series: up{job="quorate-other", instance="b"}
        values: 1x19
    alert_rule_test:
      - {alertname: QuorateNoTargets, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateNoTargets
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations: &NoTargets
              summary: Prometheus has no scrape targets for the cluster.
              cause: All pods are gone, service discovery is broken, or no job name starts with `quorate`.
              fix: Check the pods and the scrape configuration. If you deleted one of several clusters on purpose, the alert
                clears after a day.
              guide: docs/monitoring.md#prometheus-and-grafana
              runbook_url: docs/alerts.md#quoratenotargets

  # From minute 10, one migration is stalled, and another one only lags.
  - interval: 1m
    input_series:
      - {series: 'quorate_migration_stalled{job="quorate", instance="a"}', values: 0x9 1x9}
      - {series: 'quorate_migration_lag_seconds{job="quorate", instance="a"}', values: 0x9 60+60x9}
      - {series: 'quorate_migration_stalled{job="quorate-slow", instance="b"}', values: 0x19}
      - {series: 'quorate_migration_lag_seconds{job="quorate-slow", instance="b"}', values: 1x9 70 10 70 10 70 10 70 10 70}
    alert_rule_test:
      - {alertname: QuorateMigrationStalled, eval_time: 9m, exp_alerts: []}
      - {alertname: QuorateMigrationLagging, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateMigrationStalled
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations:
              summary: The quorum cannot write to ZooKeeper, which a rollback needs.
              cause: ZooKeeper is unreachable or rejects writes, or the quorum has lost its claim to be the controller in
                ZooKeeper.
              fix: Run `quorate migrate status` for the reason, and restore access to ZooKeeper.
              guide: docs/migration.md#troubleshooting
              runbook_url: docs/alerts.md#quoratemigrationstalled
      - alertname: QuorateMigrationLagging
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate-slow, severity: warning}
            exp_annotations:
              summary: ZooKeeper is more than a minute behind the metadata log.
              cause: Metadata changes faster than the quorum can copy it to ZooKeeper.
              fix: Check ZooKeeper's latency, and postpone bulk changes until `quorate migrate status` shows that it has caught
                up.
              guide: docs/migration.md#troubleshooting
              runbook_url: docs/alerts.md#quoratemigrationlagging

  - interval: 1m
    input_series:
      - {series: 'quorate_quorum_high_watermark{job="quorate", instance="a"}', values: 0+120x19}
      - {series: 'quorate_quorum_high_watermark{job="quorate", instance="b"}', values: 0+120x9 1080x9}
      - {series: 'quorate_quorum_voter{job="quorate", instance="b"}', values: 0x19}
      - {series: 'quorate_controller_active{job="quorate", instance="b"}', values: 0x19}
    alert_rule_test:
      - {alertname: QuorateStandbyNotFollowing, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateStandbyNotFollowing
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, instance: b, severity: warning}
            exp_annotations:
              summary: A standby or observer controller has stopped replicating the metadata log.
              cause: The controller cannot reach the leader, is not authorized to fetch, or cannot store or replay the next
                record.
              fix: Read the reason from the controller's `/readyz` endpoint and its log, and correct it.
              guide: docs/standby.md#what-to-watch
              runbook_url: docs/alerts.md#quoratestandbynotfollowing

  # Voter b is unfit only during a rolling restart.
  - interval: 1m
    input_series:
      - {series: 'quorate_controller_unfit{job="quorate", instance="a"}', values: 1x19}
      - {series: 'quorate_controller_unfit{job="quorate", instance="b"}', values: 1x10 0x8}
    alert_rule_test:
      - {alertname: QuorateVoterUnfit, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateVoterUnfit
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, instance: a, severity: warning}
            exp_annotations:
              summary: This voter declines leadership.
              cause: The voter has configuration drift, such as security settings that differ from the other voters', or the
                brokers could not reach it while it was the leader.
              fix: Run `quorate quorum status` for the reason. For drift, correct the configuration and restart the voter,
                or finish the rolling change. If brokers could not reach the voter, check its firewall, TLS, SASL and
                `super.users` settings, and then restart it.
              guide: docs/troubleshooting.md#a-voter-declines-the-leadership
              runbook_url: docs/alerts.md#quoratevoterunfit

  # There never was a target.
  - interval: 1m
    input_series: []
    alert_rule_test:
      - alertname: QuorateNoTargets
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: *NoTargets

  # Voter b is down from minute 5, and no target from minute 10. Broker c does not make up for it.
  - interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="a"}', values: 1x19}
      - {series: 'up{job="quorate", instance="b"}', values: 1x4 0x4 stale}
      - {series: 'up{job="quorate", instance="c"}', values: 1x19}
      - {series: 'quorate_controller_active{job="quorate", instance="a"}', values: 1x19}
      - {series: 'quorate_quorum_voters{job="quorate", instance="a"}', values: 2x19}
      - {series: 'quorate_quorum_voter{job="quorate", instance="a"}', values: 1x19}
      - {series: 'quorate_quorum_voter{job="quorate", instance="b"}', values: 1x4 stale}
      - {series: 'quorate_quorum_voter{job="quorate", instance="c"}', values: 0x19}
    alert_rule_test:
      - {alertname: QuorateVoterWithoutTarget, eval_time: 4m, exp_alerts: []}
      - {alertname: QuorateVoterWithoutTarget, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateVoterWithoutTarget
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations:
              summary: A voter is missing from the scrape targets.
              cause: The voter's pod has no address, was scaled away while it was still a voter, or is not in the scrape
                configuration.
              fix: Start the pod or add the target. If the voter is gone permanently, remove it with `quorate quorum
                remove-controller`.
              guide: docs/nodes.md#decommission-a-controller
              runbook_url: docs/alerts.md#quoratevoterwithouttarget

  - interval: 1m
    input_series:
      - series: up{job="quorate", instance="a"}
        values: 1x9 0x9
    alert_rule_test:
      - {alertname: QuorateNodeDown, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateNodeDown
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning, instance: a}
            exp_annotations:
              summary: Prometheus cannot scrape the node.
              cause: The process has exited or hangs, or its metrics port is unreachable.
              fix: Check the process and the network. If the node stopped itself, its last log message names the cause. Correct
                that and restart the node.
              guide: docs/troubleshooting.md#a-node-has-exited
              runbook_url: docs/alerts.md#quoratenodedown

  - interval: 1m
    input_series:
      - series: up{job="quorate", instance="a"}
        values: 1x9 0x9
      - series: quorate_controller_active{job="quorate", instance="a"}
        values: 1x9 stale
    alert_rule_test:
      - {alertname: QuorateNoActiveController, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateNoActiveController
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations: &NoActiveController
              summary: There is no active controller, so metadata cannot change.
              cause: A majority of the voters is down, cannot communicate, or cannot write to disk.
              fix: Run `quorate quorum status`, and start a majority of the controllers. Use disaster recovery only if a majority
                is permanently lost.
              guide: docs/recovery.md
              runbook_url: docs/alerts.md#quoratenoactivecontroller

  - interval: 1m
    input_series:
      - series: quorate_controller_active{job="quorate", instance="a"}
        values: 1x19
      - series: quorate_controller_active{job="quorate", instance="b"}
        values: 0x9 1x9
    alert_rule_test:
      - {alertname: QuorateSeveralActiveControllers, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateSeveralActiveControllers
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations:
              summary: Several controllers are active at once (split brain).
              cause: The controllers form separate quorums, for example after being formatted separately, or one Prometheus job
                covers several clusters.
              fix: Run `quorate quorum status` with every controller in `--bootstrap`, and follow its advice. Delete no data
                directory until you know which quorum the brokers follow. Give each cluster its own Prometheus job.
              guide: docs/recovery.md
              runbook_url: docs/alerts.md#quorateseveralactivecontrollers

  - interval: 1m
    input_series:
      - series: quorate_controller_active{job="quorate", instance="a"}
        values: 1x19
      - series: quorate_quorum_voters{job="quorate", instance="a"}
        values: 3x19
      - series: quorate_quorum_replica_fetch_age_seconds{job="quorate", instance="a", kind="voter", replica="2"}
        values: 0x19
      - series: quorate_quorum_replica_fetch_age_seconds{job="quorate", instance="a", kind="voter", replica="3"}
        values: 0x9 stale
    alert_rule_test:
      - {alertname: QuorateVoterMissing, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateVoterMissing
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations: &VoterMissing
              summary: A voter is not fetching from the leader.
              cause: The voter is down, cannot connect or authenticate to the leader, or has lost its disk.
              fix: Run `quorate quorum status` to identify the voter, and read its log. Restart or replace it before you restart
                any other voter.
              guide: docs/recovery.md#a-voter-that-lost-its-disk
              runbook_url: docs/alerts.md#quoratevotermissing

  - interval: 1m
    input_series:
      - series: quorate_quorum_replica_lag_records{job="quorate", instance="a", kind="voter", replica="2"}
        values: 5x9 2000x9
      - series: quorate_quorum_replica_lag_records{job="quorate", instance="a", kind="observer", replica="101"}
        values: 2000x19
    alert_rule_test:
      - {alertname: QuorateVoterLagging, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateVoterLagging
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning, replica: "2"}
            exp_annotations:
              summary: A voter is more than 1,000 records behind, so one more failure may stop all writes.
              cause: The voter is down or still catching up, or its disk or network is too slow.
              fix: Check the voter's process, disk and network. Run `quorate cluster ok-to-stop --controller ID` before you restart
                another voter.
              guide: docs/operations.md#rolling-restart
              runbook_url: docs/alerts.md#quoratevoterlagging

  - interval: 1m
    input_series:
      - series: quorate_quorum_elections_won_total{job="quorate", instance="a"}
        values: 1x9 2+1x9
    alert_rule_test:
      - {alertname: QuorateFrequentElections, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateFrequentElections
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations:
              summary: The quorum has elected more than three leaders in ten minutes.
              cause: Voters are restarting, or a slow disk, CPU starvation or packet loss makes fetches time out.
              fix: The voters' logs give the reason for each election. Correct that fault. If the network is always slow,
                raise `controller.quorum.fetch.timeout.ms`, or `quorate.fetch.timeout.ms` in an ensemble.
              guide: docs/limits.md
              runbook_url: docs/alerts.md#quoratefrequentelections

  - interval: 1m
    input_series:
      - series: quorate_controller_active{job="quorate", instance="a"}
        values: 1x19
      - series: quorate_controller_offline_partitions{job="quorate", instance="a"}
        values: 0x9 2x9
      - series: quorate_controller_offline_partitions{job="quorate", instance="stale"}
        values: 7x19
    alert_rule_test:
      - {alertname: QuorateOfflinePartitions, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateOfflinePartitions
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations: &OfflinePartitions
              summary: Partitions have no leader.
              cause: Every replica that is eligible to lead is on a fenced broker or a failed disk, or crashes have left no
                eligible replica.
              fix: Run `quorate brokers list`, and start the fenced brokers. If they cannot return, or a partition stays
                offline, elect the replica with the longest log, which may lose messages.
              guide: docs/leaders.md#elect-the-longest-log
              runbook_url: docs/alerts.md#quorateofflinepartitions

  - interval: 1m
    input_series:
      - series: quorate_controller_active{job="quorate", instance="a"}
        values: 1x19
      - series: quorate_metadata_brokers{job="quorate", instance="a", state="fenced"}
        values: 0x9 1x9
      - series: quorate_metadata_brokers{job="quorate", instance="a", state="active"}
        values: 2x19
    alert_rule_test:
      - {alertname: QuorateBrokerFenced, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateBrokerFenced
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations: &BrokerFenced
              summary: A broker is fenced.
              cause: The broker is stopped or still starting, or its heartbeats do not reach the active controller.
              fix: Run `quorate brokers list`. Start the broker, or check its connection to the controllers. If it was drained and
                removed, run `quorate brokers unregister --id ID`.
              guide: docs/broker-failover.md
              runbook_url: docs/alerts.md#quoratebrokerfenced

  - interval: 1m
    input_series:
      - series: quorate_controller_faults_total{job="quorate", instance="a"}
        values: 0x9 1x9
    alert_rule_test:
      - {alertname: QuorateControllerFault, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateControllerFault
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning, instance: a}
            exp_annotations:
              summary: The controller hit an unexpected error.
              cause: This is a bug in Quorate.
              fix: Check the cluster with `quorate quorum status`. Report the error in the controller's log, with the output of
                `quorate --version`. The alert clears when the controller restarts.
              guide: docs/troubleshooting.md#a-node-has-exited
              runbook_url: docs/alerts.md#quoratecontrollerfault

  - interval: 1m
    input_series:
      - series: quorate_disk_low{job="quorate", instance="a"}
        values: 0x9 1x9
    alert_rule_test:
      - {alertname: QuorateDiskLow, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateDiskLow
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical, instance: a}
            exp_annotations:
              summary: The node is low on disk space.
              cause: Free space is below `quorate.free.space.floor.bytes`, or a write failed for lack of space. A leader
                that cannot hand over rejects administrative writes. A follower keeps replicating until only its reserve is
                left.
              fix: Free some space or enlarge the volume, and the node resumes automatically. Never delete log segments or the
                newest snapshot.
              guide: docs/troubleshooting.md#full-disk
              runbook_url: docs/alerts.md#quoratedisklow

  - interval: 1m
    input_series:
      - series: quorate_log_flush_overdue_seconds{job="quorate", instance="a"}
        values: 0 3 0 40
    alert_rule_test:
      - {alertname: QuorateDiskStalled, eval_time: 1m, exp_alerts: []}
      - alertname: QuorateDiskStalled
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical, instance: a}
            exp_annotations:
              summary: A disk flush hangs, so this node does not count towards a majority.
              cause: The disk or network volume has not completed an fsync for more than ten seconds.
              fix: Repair the storage or replace the node. Do not restart any other voter until then.
              guide: docs/troubleshooting.md#stalled-disk
              runbook_url: docs/alerts.md#quoratediskstalled

  - interval: 1m
    input_series:
      - series: quorate_snapshot_failures_total{job="quorate", instance="a"}
        values: 0 1x10 2+1x10
    alert_rule_test:
      - {alertname: QuorateSnapshotFailing, eval_time: 7m, exp_alerts: []}
      - alertname: QuorateSnapshotFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning, instance: a}
            exp_annotations:
              summary: Snapshots cannot be written, so the log keeps growing.
              cause: The data directory is usually full or not writable.
              fix: Correct the error that the node's log reports. The node retries automatically.
              guide: docs/troubleshooting.md#full-disk
              runbook_url: docs/alerts.md#quoratesnapshotfailing

  - interval: 1m
    input_series:
      - {series: 'quorate_damaged_files{job="quorate", instance="a"}', values: 0x9 1x10}
    alert_rule_test:
      - {alertname: QuorateDamagedFiles, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateDamagedFiles
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning, instance: a}
            exp_annotations:
              summary: A node has found damage in its log or in a snapshot.
              cause: Bytes have changed on its disk. The node has replaced that part with a snapshot, so nothing is lost yet.
              fix: Check the disk, and the file that the node's log names. The alert ends at a restart that finds no damage.
              guide: docs/recovery-reference.md#a-damaged-directory
              runbook_url: docs/alerts.md#quoratedamagedfiles

  # At minute 10 a timer finds damage, and three CronJobs start: one fails, one succeeds, and one is still running.
  - interval: 1m
    input_series:
      - {series: 'quorate_backup_directory_damaged{backup="quorate", instance="a"}', values: 0x9 1x6 stale}
      - {series: 'kube_cronjob_status_last_schedule_time{cronjob="quorate-verify-1"}', values: 0x9 600x10}
      - {series: 'kube_cronjob_status_last_successful_time{cronjob="quorate-verify-1"}', values: 5x20}
      - {series: 'kube_cronjob_status_last_schedule_time{cronjob="quorate-verify-2"}', values: 0x9 600x10}
      - {series: 'kube_cronjob_status_last_successful_time{cronjob="quorate-verify-2"}', values: 5x9 605x10}
      - {series: 'kube_cronjob_status_last_schedule_time{cronjob="quorate-verify-3"}', values: 0x9 600x10}
      - {series: 'kube_cronjob_status_active{cronjob="quorate-verify-3"}', values: 1x20}
    alert_rule_test:
      - {alertname: QuorateVerificationFailed, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateVerificationFailed
        eval_time: 18m
        exp_alerts:
          - exp_labels: {backup: quorate, severity: warning, instance: a}
            exp_annotations: &VerificationFailed
              summary: A node's directory has failed the checks of the scheduled backup.
              cause: A file is damaged or unreadable, so the node may be unable to restart. On Kubernetes, the job may also
                have been unable to run.
              fix: Run `quorate log verify` on the node's directory, and follow its advice before you restart the node.
              guide: docs/recovery-reference.md#a-damaged-directory
              runbook_url: docs/alerts.md#quorateverificationfailed
          - {exp_labels: {cronjob: quorate-verify-1, severity: warning}, exp_annotations: *VerificationFailed}

  - interval: 1m
    input_series:
      - series: quorate_disk_slow{job="quorate", instance="a"}
        values: 0x6 1x2 1x9
    alert_rule_test:
      - {alertname: QuorateDiskSlow, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateDiskSlow
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning, instance: a}
            exp_annotations:
              summary: Disk flushes are slow.
              cause: The median of the last 20 flushes exceeds `quorate.slow.flush.ms`, or a flush is overdue.
              fix: Move the data directory to a faster disk, or move other workloads off its disk.
              guide: docs/limits.md
              runbook_url: docs/alerts.md#quoratediskslow

  # Standby b of a static quorum cannot vote, which is no reason for an alert.
  - interval: 1m
    input_series:
      - series: quorate_controller_mixed_quorum_findings{job="quorate", instance="a", effect="refused"}
        values: 0x9 1x9
      - series: quorate_controller_mixed_quorum_findings{job="quorate", instance="b", effect="no-vote"}
        values: 1x19
    alert_rule_test:
      - {alertname: QuorateMixedQuorumRefused, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateMixedQuorumRefused
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical, instance: a, effect: refused}
            exp_annotations:
              summary: This controller is incompatible with the Kafka controllers in its quorum.
              cause: A setting or feature level of the cluster rules out this controller's current role.
              fix: Read the finding in the controller's log or in `quorate quorum status`. Correct it, or roll this voter back to
                Kafka.
              guide: docs/mixed-quorum.md
              runbook_url: docs/alerts.md#quoratemixedquorumrefused

  # After 10 minutes, the first certificate is near its expiry, and the second has expired.
  - interval: 1m
    input_series:
      - series: quorate_certificate_expiration_timestamp_seconds{job="quorate", instance="a", store="keystore"}
        values: 22200x19
      - series: quorate_certificate_near_expiry_timestamp_seconds{job="quorate", instance="a", store="keystore"}
        values: 600x19
    alert_rule_test:
      - {alertname: QuorateCertificateExpiresSoon, eval_time: 9m, exp_alerts: []}
      - {alertname: QuorateCertificateExpired, eval_time: 18m, exp_alerts: []}
      - alertname: QuorateCertificateExpiresSoon
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning, instance: a, store: keystore}
            exp_annotations:
              summary: A certificate has less than 14 days and less than a quarter of its lifetime left.
              cause: The certificate has not been renewed, or the node rejected the renewal.
              fix: Renew the certificate that the node's log names, and rename the new file over the old one. No restart is
                needed.
              guide: docs/certificates.md
              runbook_url: docs/alerts.md#quoratecertificateexpiressoon

  - interval: 1m
    input_series:
      - series: quorate_certificate_expiration_timestamp_seconds{job="quorate", instance="a", store="keystore"}
        values: 600x19
    alert_rule_test:
      - {alertname: QuorateCertificateExpired, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateCertificateExpired
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical, instance: a, store: keystore}
            exp_annotations:
              summary: A certificate has expired, so new TLS connections fail.
              cause: The certificate was not renewed in time, or the node rejected the renewal.
              fix: Renew the certificate that the node's log names, and rename the new file over the old one. No restart is
                needed.
              guide: docs/certificates.md
              runbook_url: docs/alerts.md#quoratecertificateexpired

  - interval: 1m
    input_series:
      - series: quorate_certificate_renewal_refused{job="quorate", instance="a"}
        values: 0x6 1x2 1x9
    alert_rule_test:
      - {alertname: QuorateCertificateRenewalRefused, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateCertificateRenewalRefused
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning, instance: a}
            exp_annotations:
              summary: The node rejected a new keystore or truststore, and still uses the old one.
              cause: The new file cannot be read, or TLS connections would fail with it.
              fix: Correct the problem that the node's log reports. Do so before the next restart, because the old certificate
                exists only in memory.
              guide: docs/certificates.md
              runbook_url: docs/alerts.md#quoratecertificaterenewalrefused

  # Controller a counts at minute 80, and ends. The first sample of b, at minute 200, is not 0.
  - interval: 1m
    input_series:
      - {series: 'quorate_controller_unclean_elections_total{job="quorate", instance="a"}', values: 0x79 1x1 stale}
      - {series: 'quorate_controller_unclean_elections_total{job="quorate", instance="b"}', values: _x200 1x99}
    alert_rule_test:
      - {alertname: QuorateUncleanElection, eval_time: 79m, exp_alerts: []}
      - alertname: QuorateUncleanElection
        eval_time: 100m
        exp_alerts: &unclean-elections
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations:
              summary: An unclean leader election may have lost acknowledged messages.
              cause: A replica that was not known to be complete became leader, for example because of
                `unclean.leader.election.enable` or an operator's request.
              fix: Search the controllers' logs for `Unclean leader election` to find the partitions, and tell the topics' owners.
                The alert clears after an hour.
              guide: docs/troubleshooting.md#unclean-elections
              runbook_url: docs/alerts.md#quorateuncleanelection
      - {alertname: QuorateUncleanElection, eval_time: 150m, exp_alerts: []}
      - {alertname: QuorateUncleanElection, eval_time: 210m, exp_alerts: *unclean-elections}
      - {alertname: QuorateUncleanElection, eval_time: 270m, exp_alerts: []}

  # Controller a counts at minute 80, and ends. The first sample of b, at minute 200, is not 0.
  - interval: 1m
    input_series:
      - {series: 'quorate_controller_min_isr_lowered_total{job="quorate", instance="a"}', values: 0x79 1x1 stale}
      - {series: 'quorate_controller_min_isr_lowered_total{job="quorate", instance="b"}', values: _x200 1x99}
    alert_rule_test:
      - {alertname: QuorateMinInsyncReplicasLowered, eval_time: 79m, exp_alerts: []}
      - alertname: QuorateMinInsyncReplicasLowered
        eval_time: 100m
        exp_alerts: &min-isr-lowered
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations:
              summary: Writes may be acknowledged by fewer replicas than before.
              cause: Enabling eligible leader replicas replaced each broker's `min.insync.replicas` with a cluster-wide value that
                may be lower.
              fix: Read the values in the controller's log. Set the intended value, for example with `quorate configs alter
                --broker-defaults --add-config min.insync.replicas=2`.
              guide: docs/min-insync-replicas.md
              runbook_url: docs/alerts.md#quoratemininsyncreplicaslowered
      - {alertname: QuorateMinInsyncReplicasLowered, eval_time: 150m, exp_alerts: []}
      - {alertname: QuorateMinInsyncReplicasLowered, eval_time: 210m, exp_alerts: *min-isr-lowered}
      - {alertname: QuorateMinInsyncReplicasLowered, eval_time: 270m, exp_alerts: []}

  - interval: 1m
    input_series:
      - {series: 'up{job="quorate-ensemble", instance="a"}', values: 1x19}
      - {series: 'quorate_zookeeper_leader{job="quorate-ensemble", instance="a"}', values: 1x9 0x9}
    alert_rule_test:
      - {alertname: QuorateNoActiveController, eval_time: 18m, exp_alerts: []}
      - {alertname: QuorateEnsembleNoLeader, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateEnsembleNoLeader
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate-ensemble, severity: critical}
            exp_annotations:
              summary: The ensemble has no leader, and serves no clients.
              cause: A majority of the members is down or cannot communicate. At the first start, one missing member is enough.
              fix: Run `quorate quorum status`, and start the missing members. Recover the ensemble only if a majority is
                permanently lost.
              guide: docs/ensemble-recovery.md
              runbook_url: docs/alerts.md#quorateensemblenoleader

  - interval: 1m
    input_series:
      - {series: 'quorate_zookeeper_leader{job="quorate-ensemble", instance="a"}', values: 1x19}
      - {series: 'quorate_zookeeper_leader{job="quorate-ensemble", instance="b"}', values: 0x9 1x9}
    alert_rule_test:
      - {alertname: QuorateEnsembleSeveralLeaders, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateEnsembleSeveralLeaders
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate-ensemble, severity: critical}
            exp_annotations:
              summary: Several ensemble members are leaders at once (split brain).
              cause: The members form separate ensembles, or one Prometheus job covers several ensembles.
              fix: Run `quorate quorum status`, decide which data tree to keep, and rejoin the other members to that ensemble.
              guide: docs/ensemble.md#split-brain-members-with-different-trees
              runbook_url: docs/alerts.md#quorateensembleseveralleaders

  - interval: 1m
    input_series:
      - {series: 'up{job="quorate-ensemble", instance="a"}', values: 1x19}
      - {series: 'quorate_zookeeper_serving{job="quorate-ensemble", instance="a"}', values: 1x9 stale}
    alert_rule_test:
      - {alertname: QuorateEnsembleMemberNotServing, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateEnsembleMemberNotServing
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate-ensemble, severity: warning, instance: a}
            exp_annotations:
              summary: An ensemble member is running, but does not serve clients.
              cause: The member is waiting for its peers, is catching up, or cannot reach the leader.
              fix: Read the reason from the member's `/readyz` endpoint, and correct it. Do not restart any other member until
                then.
              guide: docs/ensemble.md#probes
              runbook_url: docs/alerts.md#quorateensemblemembernotserving

  - interval: 1m
    input_series:
      - {series: 'quorate_zookeeper_leader{job="quorate-ensemble", instance="a"}', values: 1x19}
      - {series: 'quorate_quorum_voters{job="quorate-ensemble", instance="a"}', values: 3x9 2x9}
    alert_rule_test:
      - {alertname: QuorateEnsembleEvenVoters, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateEnsembleEvenVoters
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate-ensemble, severity: warning}
            exp_annotations:
              summary: The ensemble has an even number of voters.
              cause: A member has lost its vote, or a membership change is unfinished.
              fix: Compare the voters in `quorate quorum status` with the intended members, and add or remove one. Four voters
                tolerate no more failures than three.
              guide: docs/ensemble.md
              runbook_url: docs/alerts.md#quorateensembleevenvoters

  - interval: 1m
    input_series:
      - {series: 'quorate_zookeeper_tree_bytes{job="quorate-ensemble", instance="a"}', values: 80x9 81x9}
      - {series: 'quorate_zookeeper_tree_limit_bytes{job="quorate-ensemble", instance="a"}', values: 100x19}
    alert_rule_test:
      - {alertname: QuorateEnsembleTreeAlmostFull, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateEnsembleTreeAlmostFull
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate-ensemble, severity: warning}
            exp_annotations:
              summary: The data tree is above 80% of its size limit.
              cause: The znodes are approaching `quorate.tree.max.bytes`. At the limit, writes that enlarge the tree fail.
              fix: Delete unused znodes. Alternatively, raise the limit on every member, provided that the members have enough
                memory.
              guide: docs/zoo-cfg.md
              runbook_url: docs/alerts.md#quorateensembletreealmostfull

  - interval: 1m
    input_series:
      - {series: 'quorate_zookeeper_leader{job="quorate-ensemble", instance="a"}', values: 1x19}
      - {series: 'quorate_quorum_voters{job="quorate-ensemble", instance="a"}', values: 2x19}
      - {series: 'quorate_quorum_replica_fetch_age_seconds{job="quorate-ensemble", instance="a", kind="voter"}', values: 0x9 60x9}
    alert_rule_test:
      - {alertname: QuorateVoterMissing, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateVoterMissing
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate-ensemble, severity: warning}
            exp_annotations: *VoterMissing

  # A timer and a CronJob succeed only at minute 0, another timer keeps succeeding, and one cluster has no backups.
  - interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="a"}', values: 1x200}
      - {series: 'up{job="quorate-ensemble", instance="b"}', values: 1x200}
      - {series: 'up{job="quorate-good", instance="c"}', values: 1x200}
      - {series: 'up{job="quorate-never", instance="d"}', values: 1x200}
      - {series: 'quorate_backup_last_success_timestamp_seconds{job="node", backup="quorate"}', values: 0x200}
      - {series: 'quorate_backup_last_success_timestamp_seconds{job="node", backup="quorate-good"}', values: 0+60x200}
      - {series: 'kube_cronjob_status_last_successful_time{cronjob="quorate-ensemble-backup"}', values: 0x200}
    alert_rule_test:
      - alertname: QuorateBackupTooOld
        eval_time: 179m
        exp_alerts:
          - &never
            exp_labels: {job: quorate-never, severity: warning}
            exp_annotations: &BackupTooOld
              summary: The cluster has no backup from the last three hours.
              cause: Backups are not scheduled or are failing, or their metrics do not reach Prometheus.
              fix: Check the systemd timer or the CronJob, and its log. If backups succeed, check the node exporter's textfile
                collector or kube-state-metrics.
              guide: docs/deploy.md#scheduled-backups
              runbook_url: docs/alerts.md#quoratebackuptooold
      - alertname: QuorateBackupTooOld
        eval_time: 190m
        exp_alerts:
          - *never
          - {exp_labels: {job: quorate, severity: warning}, exp_annotations: *BackupTooOld}
          - {exp_labels: {job: quorate-ensemble, severity: warning}, exp_annotations: *BackupTooOld}

  # CronJobs of one name are in two namespaces, and one of them fails. Targets c and d have no namespace.
  - interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="a", namespace="production"}', values: 1x200}
      - {series: 'up{job="quorate", instance="b", namespace="staging"}', values: 1x200}
      - {series: 'up{job="quorate", instance="c"}', values: 1x200}
      - {series: 'up{job="quorate-good", instance="d"}', values: 1x200}
      - {series: 'kube_cronjob_status_last_successful_time{cronjob="quorate-backup", namespace="production"}', values: 0x200}
      - {series: 'kube_cronjob_status_last_successful_time{cronjob="quorate-backup", namespace="staging"}', values: 0+60x200}
      - {series: 'kube_cronjob_status_last_successful_time{cronjob="quorate-good-backup", namespace="staging"}', values: 0+60x200}
    alert_rule_test:
      - alertname: QuorateBackupTooOld
        eval_time: 190m
        exp_alerts:
          - {exp_labels: {job: quorate, namespace: production, severity: warning}, exp_annotations: *BackupTooOld}
          - {exp_labels: {job: quorate, severity: warning}, exp_annotations: *BackupTooOld}

  - interval: 1m
    input_series:
      - {series: 'quorate_backup_last_success_timestamp_seconds{backup="quorate"}', values: 0+60x200}
      - {series: 'quorate_backup_leader_confirmed{backup="quorate"}', values: 1x9 0x190}
    alert_rule_test:
      - {alertname: QuorateBackupNotConfirmed, eval_time: 185m, exp_alerts: []}
      - alertname: QuorateBackupNotConfirmed
        eval_time: 195m
        exp_alerts:
          - exp_labels: {backup: quorate, severity: warning}
            exp_annotations:
              summary: Recent backups may lack acknowledged writes.
              cause: The backup was read from a data directory, for example through `--fallback-directory`, or no majority
                of the voters confirmed the leader that it was copied from.
              fix: Give the backup job `--bootstrap`, and make sure that it can reach and authenticate to the leader and a
                majority of the voters.
              guide: docs/operations.md#backup
              runbook_url: docs/alerts.md#quoratebackupnotconfirmed

  # A follower that is still catching up does not overrule the active controller.
  - interval: 1m
    input_series:
      - {series: 'quorate_controller_active{job="quorate", instance="a"}', values: 1x400}
      - {series: 'quorate_quorum_high_watermark{job="quorate", instance="behind"}', values: 0+100x400}
      - {series: 'quorate_controller_under_min_isr_partitions{job="quorate", instance="a"}', values: 0x19 2x380}
      - {series: 'quorate_controller_under_min_isr_partitions{job="quorate", instance="behind"}', values: 7x400}
      - {series: 'quorate_controller_under_replicated_partitions{job="quorate", instance="a"}', values: 0x19 2x380}
      - {series: 'quorate_controller_under_replicated_partitions{job="quorate", instance="behind"}', values: 7x400}
      - {series: 'quorate_controller_reassigning_partitions{job="quorate", instance="a"}', values: 0x19 2x380}
      - {series: 'quorate_controller_reassigning_partitions{job="quorate", instance="behind"}', values: 7x400}
    alert_rule_test:
      - {alertname: QuorateUnderMinIsrPartitions, eval_time: 19m, exp_alerts: []}
      - alertname: QuorateUnderMinIsrPartitions
        eval_time: 22m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations: &UnderMinIsrPartitions
              summary: Partitions reject writes with acks=all.
              cause: Partitions have no leader, or fewer in-sync replicas than `min.insync.replicas` requires. Brokers are down,
                their disks hang, or followers cannot reach the leader. The brokers outside the ISR need not be the faulty ones.
              fix: Pause any rolling restart. Run `quorate cluster health`, which names the broker, disk or connection to repair.
                Do not restart a leader on a guess, because it may have the only copy of recent messages.
              guide: docs/troubleshooting.md#running-brokers-are-out-of-sync
              runbook_url: docs/alerts.md#quorateunderminisrpartitions
      - {alertname: QuorateUnderReplicatedPartitions, eval_time: 28m, exp_alerts: []}
      - alertname: QuorateUnderReplicatedPartitions
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations: &UnderReplicatedPartitions
              summary: Replicas are out of sync.
              cause: A broker is down or catching up, its disk hangs, or it cannot fetch from a leader. The leader may be at
                fault.
              fix: Run `quorate cluster health`, which names the broker, disk or connection to repair. Drain a broker that will
                not return.
              guide: docs/troubleshooting.md#running-brokers-are-out-of-sync
              runbook_url: docs/alerts.md#quorateunderreplicatedpartitions
      - {alertname: QuorateReassignmentSlow, eval_time: 370m, exp_alerts: []}
      - alertname: QuorateReassignmentSlow
        eval_time: 390m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations:
              summary: Partition reassignments have been running for six hours.
              cause: The partitions are large, the throttle is too low for their write rate, or a target broker is down.
              fix: Run `quorate partitions reassign list`. Start the target brokers, raise the throttle, or cancel the
                reassignment.
              guide: docs/moving-replicas.md#the-throttle
              runbook_url: docs/alerts.md#quoratereassignmentslow

  # A standby of Kafka's controllers never leads. After 20 minutes it loses their quorum.
  - interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="a"}', values: 1x30}
      - {series: 'quorate_controller_active{job="quorate", instance="a"}', values: 0x30}
      - {series: 'quorate_quorum_role{job="quorate", instance="a", quorate_quorum_role="follower"}', values: 1x30}
      - {series: 'quorate_quorum_high_watermark{job="quorate", instance="a"}', values: 0+100x19 2000x10}
      - {series: 'quorate_controller_under_min_isr_partitions{job="quorate", instance="a"}', values: 0x4 2x25}
      - {series: 'quorate_controller_under_replicated_partitions{job="quorate", instance="a"}', values: 0x4 2x25}
      - {series: 'quorate_controller_offline_partitions{job="quorate", instance="a"}', values: 0x4 2x25}
      - {series: 'quorate_metadata_brokers{job="quorate", instance="a", state="fenced"}', values: 0x4 1x25}
    alert_rule_test:
      - {alertname: QuorateUnderMinIsrPartitions, eval_time: 4m, exp_alerts: []}
      - alertname: QuorateUnderMinIsrPartitions
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations: *UnderMinIsrPartitions
      - alertname: QuorateUnderReplicatedPartitions
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations: *UnderReplicatedPartitions
      - alertname: QuorateOfflinePartitions
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations: *OfflinePartitions
      - alertname: QuorateBrokerFenced
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations: *BrokerFenced
      - {alertname: QuorateNoActiveController, eval_time: 18m, exp_alerts: []}
      - {alertname: QuorateUnderMinIsrPartitions, eval_time: 28m, exp_alerts: []}
      - alertname: QuorateNoActiveController
        eval_time: 28m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations: *NoActiveController

  - interval: 1m
    input_series:
      - {series: 'quorate_controller_audit_lines_dropped_total{job="quorate", instance="a"}', values: 0x9 5x9}
    alert_rule_test:
      - {alertname: QuorateAuditLinesDropped, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateAuditLinesDropped
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning, instance: a}
            exp_annotations:
              summary: The audit log has a gap.
              cause: The audit log's disk is full or too slow, changes arrived faster than they could be logged, or a former
                leader could not tell whether its last requests were committed.
              fix: Free space on that disk, or move the audit log to a faster one. A line with a `dropped` field marks the gap.
              guide: docs/audit-log.md#a-slow-or-full-disk
              runbook_url: docs/alerts.md#quorateauditlinesdropped

  # At minute 10, each job loses its Quorate controller, except that the one of quorate-leaderless loses its leader.
  - interval: 1m
    input_series:
      - {series: 'up{job="quorate-trial", instance="a"}', values: 1x9 0x19}
      - {series: 'quorate_controller_kafka_voters{job="quorate-trial", instance="a"}', values: 2x9 stale}
      - {series: 'quorate_quorum_voters{job="quorate-trial", instance="a"}', values: 3x9 stale}
      - {series: 'quorate_controller_follows_kafka{job="quorate-trial", instance="a"}', values: 1x9 stale}
      - {series: 'quorate_controller_active{job="quorate-trial", instance="a"}', values: 0x9 stale}
      - {series: 'up{job="quorate-led", instance="a"}', values: 1x9 0x19}
      - {series: 'quorate_controller_kafka_voters{job="quorate-led", instance="a"}', values: 2x9 stale}
      - {series: 'quorate_quorum_voters{job="quorate-led", instance="a"}', values: 3x9 stale}
      - {series: 'quorate_controller_follows_kafka{job="quorate-led", instance="a"}', values: 0x9 stale}
      - {series: 'quorate_controller_active{job="quorate-led", instance="a"}', values: 1x9 stale}
      - {series: 'up{job="quorate-standby", instance="a"}', values: 1x9 0x19}
      - {series: 'quorate_controller_kafka_voters{job="quorate-standby", instance="a"}', values: 0x9 stale}
      - {series: 'quorate_quorum_voters{job="quorate-standby", instance="a"}', values: 0x9 stale}
      - {series: 'quorate_controller_follows_kafka{job="quorate-standby", instance="a"}', values: 1x9 stale}
      - {series: 'quorate_controller_active{job="quorate-standby", instance="a"}', values: 0x9 stale}
      - {series: 'up{job="quorate-majority", instance="a"}', values: 1x9 0x19}
      - {series: 'quorate_controller_kafka_voters{job="quorate-majority", instance="a"}', values: 1x9 stale}
      - {series: 'quorate_quorum_voters{job="quorate-majority", instance="a"}', values: 3x9 stale}
      - {series: 'quorate_controller_follows_kafka{job="quorate-majority", instance="a"}', values: 1x9 stale}
      - {series: 'quorate_controller_active{job="quorate-majority", instance="a"}', values: 0x9 stale}
      - {series: 'up{job="quorate-pod", instance="a"}', values: 1x9 stale}
      - {series: 'quorate_controller_kafka_voters{job="quorate-pod", instance="a"}', values: 2x9 stale}
      - {series: 'quorate_quorum_voters{job="quorate-pod", instance="a"}', values: 3x9 stale}
      - {series: 'quorate_controller_follows_kafka{job="quorate-pod", instance="a"}', values: 1x9 stale}
      - {series: 'quorate_controller_active{job="quorate-pod", instance="a"}', values: 0x9 stale}
      - {series: 'up{job="quorate-leaderless", instance="a"}', values: 1x29}
      - {series: 'quorate_controller_kafka_voters{job="quorate-leaderless", instance="a"}', values: 2x29}
      - {series: 'quorate_quorum_voters{job="quorate-leaderless", instance="a"}', values: 3x29}
      - {series: 'quorate_controller_follows_kafka{job="quorate-leaderless", instance="a"}', values: 1x9 0x19}
      - {series: 'quorate_controller_active{job="quorate-leaderless", instance="a"}', values: 0x29}
    alert_rule_test:
      - {alertname: QuorateNoTargets, eval_time: 28m, exp_alerts: []}
      - alertname: QuorateNoActiveController
        eval_time: 28m
        exp_alerts:
          - {exp_labels: {job: quorate-majority, severity: critical}, exp_annotations: *NoActiveController}
          - {exp_labels: {job: quorate-leaderless, severity: critical}, exp_annotations: *NoActiveController}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"QuorateNodeDown|QuorateVoterWithoutTarget", severity="warning"})
        eval_time: 28m
        exp_samples:
          - {labels: '{alertname="QuorateNodeDown"}', value: 4}
          - {labels: '{alertname="QuorateVoterWithoutTarget"}', value: 1}
