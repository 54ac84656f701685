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
            exp_annotations: &no-targets
              summary: No node of the cluster is a target any more. Check its pods and their discovery.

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
              summary: The quorum cannot write to ZooKeeper, which a rollback needs. Run `quorate migrate status`.
      - alertname: QuorateMigrationLagging
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate-slow, severity: warning}
            exp_annotations:
              summary: ZooKeeper is over a minute behind the log. Run `quorate migrate status`.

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
              summary: The log grows, but not on this controller without a vote. Its /readyz says why.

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
              summary: This voter would do harm as the active controller, so it only votes. `quorate quorum status` says why.

  # There never was a target.
  - interval: 1m
    input_series: []
    alert_rule_test:
      - alertname: QuorateNoTargets
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: *no-targets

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
              summary: A voter is no target. Start its pod, or run `quorate quorum remove-controller` if it was scaled away.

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
              summary: The node does not respond. Check its process and its log.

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
            exp_annotations:
              summary: Metadata cannot change. Start a majority of the controllers.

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
              summary: The controllers form several quorums. Run `quorate quorum status`.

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
            exp_annotations:
              summary: A voter does not fetch from the leader. Run `quorate quorum status`.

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
              summary: One more failure may stop all writes. Check the disk and network of this voter.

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
              summary: Leadership is unstable. The controllers' logs give the reason for each election.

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
            exp_annotations:
              summary: Partitions have no leader. Start the brokers that hold them.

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
            exp_annotations:
              summary: A broker is down. Run `quorate brokers list`.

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
              summary: The controller met a bug. Its log has the details.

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
              summary: The node refuses writes. Free some space or enlarge the volume.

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
              summary: A flush does not end, so this node does not count towards a majority. Restart no other voter.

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
              summary: Snapshots cannot be written, so the log grows. The node's log has the reason.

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
              summary: Flushes take longer than quorate.slow.flush.ms. Use a faster disk.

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
              summary: This controller does not fit the quorum of Kafka's controllers. Its log and /readyz say why.

  # The first certificate expires 14 days and 10 minutes after the start, the second after 10 minutes.
  - interval: 1m
    input_series:
      - series: quorate_certificate_expiration_timestamp_seconds{job="quorate", instance="a", store="keystore"}
        values: 1210200x19
    alert_rule_test:
      - {alertname: QuorateCertificateExpiresSoon, eval_time: 9m, exp_alerts: []}
      - {alertname: QuorateCertificateExpired, eval_time: 18m, exp_alerts: []}
      - alertname: QuorateCertificateExpiresSoon
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning, instance: a, store: keystore}
            exp_annotations:
              summary: A certificate expires within 14 days. Renew it; the node's log names it.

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
              summary: New connections fail. Renew the certificate; the node's log names it.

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
              summary: A renewal would not work; the node's log says why. Correct it before the next restart.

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
              summary: Acknowledged messages may be lost. The controllers' logs name the partitions.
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
              summary: Writes may be acknowledged with fewer replicas than before. The controller's log has the values and the remedy.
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
              summary: No client is served. Run `quorate quorum status`, which names the remedy.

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
              summary: The members form rival ensembles. Run `quorate quorum status`.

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
              summary: The member runs, but does not serve or vote. Its /readyz says why. Restart no other member.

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
              summary: The number of voters is even, so a member may have lost its vote. Run `quorate quorum status`.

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
              summary: At its limit the tree may only shrink. Delete znodes, or raise the limit.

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
            exp_annotations:
              summary: A voter does not fetch from the leader. Run `quorate quorum status`.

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
            exp_annotations: &too-old
              summary: The cluster has no backup from the last three hours. Check the timer or the CronJob, and its log.
      - alertname: QuorateBackupTooOld
        eval_time: 190m
        exp_alerts:
          - *never
          - {exp_labels: {job: quorate, severity: warning}, exp_annotations: *too-old}
          - {exp_labels: {job: quorate-ensemble, severity: warning}, exp_annotations: *too-old}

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
          - {exp_labels: {job: quorate, namespace: production, severity: warning}, exp_annotations: *too-old}
          - {exp_labels: {job: quorate, severity: warning}, exp_annotations: *too-old}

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
              summary: Recent backups may lack acknowledged writes. Check that the backup reaches the leader and most voters.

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
            exp_annotations:
              summary: Partitions reject writes with acks=all. Start the brokers that hold them, or find out why they lag.
      - {alertname: QuorateUnderReplicatedPartitions, eval_time: 28m, exp_alerts: []}
      - alertname: QuorateUnderReplicatedPartitions
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations:
              summary: Replicas are out of sync. Run `quorate topics describe --under-replicated-partitions`.
      - {alertname: QuorateReassignmentSlow, eval_time: 370m, exp_alerts: []}
      - alertname: QuorateReassignmentSlow
        eval_time: 390m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations:
              summary: Partitions have been moving for six hours. Run `quorate partitions reassign list`, and check the throttle.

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
            exp_annotations:
              summary: Partitions reject writes with acks=all. Start the brokers that hold them, or find out why they lag.
      - alertname: QuorateUnderReplicatedPartitions
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations:
              summary: Replicas are out of sync. Run `quorate topics describe --under-replicated-partitions`.
      - alertname: QuorateOfflinePartitions
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations:
              summary: Partitions have no leader. Start the brokers that hold them.
      - alertname: QuorateBrokerFenced
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: quorate, severity: warning}
            exp_annotations:
              summary: A broker is down. Run `quorate brokers list`.
      - {alertname: QuorateNoActiveController, eval_time: 18m, exp_alerts: []}
      - {alertname: QuorateUnderMinIsrPartitions, eval_time: 28m, exp_alerts: []}
      - alertname: QuorateNoActiveController
        eval_time: 28m
        exp_alerts:
          - exp_labels: {job: quorate, severity: critical}
            exp_annotations:
              summary: Metadata cannot change. Start a majority of the controllers.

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
              summary: The audit log has a gap. Check the disk of its file.
