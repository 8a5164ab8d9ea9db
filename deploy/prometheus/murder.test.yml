# promtool test rules murder.test.yml: for each alert a time at which it is silent, and one at which it alone fires.
rule_files: [murder.rules.yml]
evaluation_interval: 1m
tests:
  - name: MurderAllSilent
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x10 0x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 13m, exp_samples: [{labels: '{alertname="MurderAllSilent"}', value: 1}, {labels: '{alertname="MurderNodeDown"}', value: 1}]}
  - name: MurderNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x10 0x10}
      - {series: 'up{job="murder", instance="c2"}', values: 1x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 13m, exp_samples: [{labels: '{alertname="MurderNodeDown"}', value: 1}]}
  - name: MurderNodeRestarts
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x60}
      - {series: 'process_start_time_seconds{job="murder", instance="c1"}', values: 0x5 300x5 600x5 900x5 1200x5 1500x40}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 40m, exp_samples: [{labels: '{alertname="MurderNodeRestarts"}', value: 1}]}
  - name: MurderNoLeader
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_has_leader{instance="c1"}', values: 1x10 0x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{alertname="MurderNoLeader"}', value: 1}]}
  - name: MurderNodeSilent
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_peer_silence_seconds{instance="c1", peer="c2"}', values: 1x10 60x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 13m, exp_samples: [{labels: '{alertname="MurderNodeSilent"}', value: 1}]}
  - name: MurderNoSpareVoter
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_spare_voters{instance="c1"}', values: 1x10 0x10}
      - {series: 'murder_voters{instance="c1"}', values: 3x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 13m, exp_samples: [{labels: '{alertname="MurderNoSpareVoter"}', value: 1}]}
  - name: MurderLag
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_lag_entries{instance="f1"}', values: 1000x10 1001x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 13m, exp_samples: [{labels: '{alertname="MurderLag"}', value: 1}]}
  - name: MurderMapStalled
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_map_stalled_seconds{instance="f1"}', values: 0x4 12 0x4 15+60x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 11m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 13m, exp_samples: [{labels: '{alertname="MurderMapStalled"}', value: 1}]}
  - name: MurderPeerStalled
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_peer_stalled_seconds{instance="c1", peer="f1"}', values: 0x4 12 0x4 15+60x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 15m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 17m, exp_samples: [{labels: '{alertname="MurderPeerStalled"}', value: 1}]}
  - name: MurderStoreSlow
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_store_call_age_seconds{instance="c1"}', values: 0.9x10 2x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 11m, exp_samples: [{labels: '{alertname="MurderStoreSlow"}', value: 1}]}
  - name: MurderDiskSlow
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_disk_flush_seconds{instance="c1"}', values: 0.09x10 0.3x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 15m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 17m, exp_samples: [{labels: '{alertname="MurderDiskSlow"}', value: 1}]}
  - name: MurderCopyDiffers
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_copy_diverged{instance="c1"}', values: 0x10 1x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 11m, exp_samples: [{labels: '{alertname="MurderCopyDiffers"}', value: 1}]}
  - name: MurderLeaderChanges
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_leader_changes_total{instance="c1"}', values: 0+1x40}
      - {series: 'process_start_time_seconds{job="murder", instance="c1"}', values: 0x40}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{alertname="MurderLeaderChanges"}', value: 1}]}
  - name: MurderVersionBlocked
    interval: 4m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_cluster_version_blocked_by{instance="c1", peer="f1"}', values: 1x400}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 23h, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 25h, exp_samples: [{labels: '{alertname="MurderVersionBlocked"}', value: 1}]}
  - name: MurderMUPDATEAlarm
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_mupdate_alarms_total{instance="c1"}', values: 0x10 1x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{alertname="MurderMUPDATEAlarm"}', value: 1}]}
  - name: MurderMailboxesMissing
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_mailboxes_missing{instance="c1", backend="be1"}', values: 0x10 6x9 0x10}
      - {series: 'murder_mailboxes_missing{instance="f1", backend="be1"}', values: 0x10 6x9 0x10}
      - {series: 'murder_mailboxes_missing{instance="c1", backend="be2"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: []}
      - {expr: 'count by (alertname, backend) (ALERTS{alertstate="firing"})', eval_time: 14m, exp_samples: [{labels: '{alertname="MurderMailboxesMissing", backend="be1"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 22m, exp_samples: []}
  # be1 fails from the first hour on; be2 fails once and recovers; be3 is compared once a day.
  - name: MurderReconcileFails
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_reconcile_rounds_total{instance="c1", backend="be1", result="failed"}', values: _x60 5+1x5 11x59 12x59 13x59 14x59}
      - {series: 'murder_reconcile_last_success_timestamp_seconds{instance="c1", backend="be1"}', values: 0x300}
      - {series: 'murder_reconcile_rounds_total{instance="c1", backend="be2", result="failed"}', values: 1x59 2x240}
      - {series: 'murder_reconcile_last_success_timestamp_seconds{instance="c1", backend="be2"}', values: 0x60 3660x240}
      - {series: 'murder_reconcile_last_success_timestamp_seconds{instance="c1", backend="be3"}', values: 0x300}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 175m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 185m, exp_samples: [{labels: '{alertname="MurderReconcileFails"}', value: 1}]}
      - {expr: 'count by (backend) (ALERTS{alertstate="firing"})', eval_time: 290m, exp_samples: [{labels: '{backend="be1"}', value: 1}]}
  - name: MurderReplicationStopped
    interval: 15s
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_replication_stopped{instance="c1", backend="be1"}', values: 0x7 1x7 stale}
      - {series: 'murder_backend_replication_stopped{instance="c2", backend="be1"}', values: _x16 0 1x3 0x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 1m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 2m, exp_samples: [{labels: '{alertname="MurderReplicationStopped"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 4m, exp_samples: [{labels: '{alertname="MurderReplicationStopped"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 7m, exp_samples: []}
  - name: MurderReplicaBehind
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_replica_lag_seconds{instance="c1", backend="be1"}', values: 0+60x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{alertname="MurderReplicaBehind"}', value: 1}]}
  - name: MurderReplicaDown
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_replica_up{instance="c1", backend="be1"}', values: 1x10 0x20}
      - {series: 'murder_backend_redundancy_lost{instance="c1", backend="be1"}', values: 0x4 1x26}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 14m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 18m, exp_samples: [{labels: '{alertname="MurderReplicaDown"}', value: 1}]}
  - name: MurderNoWorkingReplica
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_redundancy_lost{instance="c1", backend="be1"}', values: 0x9 1x5 stale}
      - {series: 'murder_backend_redundancy_lost{instance="c2", backend="be1"}', values: _x16 0 1x10 0x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 19m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 21m, exp_samples: [{labels: '{alertname="MurderNoWorkingReplica"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 32m, exp_samples: []}
  - name: MurderNotProtected
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_protected{instance="c1", backend="be1"}', values: 1x9 0x5 stale}
      - {series: 'murder_sync_suspended{instance="f1", backend="be1"}', values: 0x19 1x5}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 11m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 13m, exp_samples: [{labels: '{alertname="MurderNotProtected"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 18m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 23m, exp_samples: [{labels: '{alertname="MurderNotProtected"}', value: 1}]}
  - name: MurderSyncDefersMail
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_protected{instance="c1", backend="be1"}', values: 1x9 0x9}
      - {series: 'murder_backend_sync_deferring{instance="c1", backend="be1"}', values: 0x9 1x9}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 9m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 15m, exp_samples: [{labels: '{alertname="MurderSyncDefersMail"}', value: 1}]}
  - name: MurderBackendFenced
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_fenced{instance="c1", backend="be1"}', values: 0x10 1x100}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 60m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 75m, exp_samples: [{labels: '{alertname="MurderBackendFenced"}', value: 1}]}
  - name: MurderMoveStuck
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_reservation_oldest_seconds{instance="c1", kind="move"}', values: 0+60x30}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 15m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 16m, exp_samples: [{labels: '{alertname="MurderMoveStuck"}', value: 1}]}
  - name: MurderMoveFailed
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_moves{instance="c1", step="failed"}', values: 0x10 1x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 17m, exp_samples: [{labels: '{alertname="MurderMoveFailed"}', value: 1}]}
  - name: MurderOldMasterLost
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_migration_phase{instance="c1", phase="follow"}', values: 1x20}
      - {series: 'murder_migration_late_seconds{instance="c1"}', values: 0.1x10 60x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{alertname="MurderOldMasterLost"}', value: 1}]}
  - name: MurderOldMasterBehind
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_migration_phase{instance="c1", phase="lead"}', values: 1x20}
      - {series: 'murder_migration_late_seconds{instance="c1"}', values: 0.1x10 60x10}
      - {series: 'murder_migration_owed_seconds{instance="c1"}', values: 0x10 60x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{alertname="MurderOldMasterBehind"}', value: 1}]}
  - name: MurderFrontendBehind
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_migration_phase{instance="c1", phase="lead"}', values: 1x20}
      - {series: 'murder_migration_late_seconds{instance="c1"}', values: 0.1x10 60x10}
      - {series: 'murder_migration_owed_seconds{instance="c1"}', values: 0x10 60x10}
      - {series: 'murder_migration_frontend_follows{instance="c1", frontend="fe1"}', values: 1x20}
      - {series: 'murder_migration_frontend_follows{instance="c1", frontend="fe2"}', values: 0x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname, frontend) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{alertname="MurderFrontendBehind", frontend="fe2"}', value: 1}]}
  - name: MurderSnapshotOld
    interval: 4m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_snapshot_age_seconds{instance="c1"}', values: 0+240x400}
      - {series: 'murder_applied_index{instance="c1"}', values: 0+100x400}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 24h, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 26h, exp_samples: [{labels: '{alertname="MurderSnapshotOld"}', value: 1}]}
  - name: MurderRestoreSlow
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_restore_last_seconds{instance="f1"}', values: 4x10 6x20}
      - {series: 'murder_trailing_log_seconds{instance="f1"}', values: 10x30}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 17m, exp_samples: [{labels: '{alertname="MurderRestoreSlow"}', value: 1}]}
  - name: MurderBackupOld
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backup_age_seconds{instance="c1"}', values: 86400x10 172801x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 11m, exp_samples: [{labels: '{alertname="MurderBackupOld"}', value: 1}]}
  - name: MurderMailBackupOld
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_mail_backup_age_seconds{instance="c1", backend="be1", backup_node="c3"}', values: 172800x10 172801x10}
      - {series: 'murder_mail_backup_interval_seconds{instance="c1", backend="be1", backup_node="c3"}', values: 86400x21}
      - {series: 'murder_mail_backup_age_seconds{instance="c2", backend="be1", backup_node="c3"}', values: 172800x10 172801x10}
      - {series: 'murder_mail_backup_interval_seconds{instance="c2", backend="be1", backup_node="c3"}', values: 86400x21}
      - {series: 'murder_mail_backup_age_seconds{instance="c1", backend="be2", backup_node="c2"}', values: 172801x21}
      - {series: 'murder_mail_backup_interval_seconds{instance="c1", backend="be2", backup_node="c2"}', values: 604800x21}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 15m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 17m, exp_samples: [{labels: '{alertname="MurderMailBackupOld"}', value: 1}]}
  - name: MurderMailBackupIncomplete
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_mail_backup_incomplete_accounts{instance="c1", backend="be1", backup_node="c3"}', values: 3x10 0x9 1x40}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 45m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 52m, exp_samples: [{labels: '{alertname="MurderMailBackupIncomplete"}', value: 1}]}
  - name: MurderMailBackupCorrupt
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_mail_backup_faults{instance="c1", backup_node="c3"}', values: 0x10 2x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 11m, exp_samples: [{labels: '{alertname="MurderMailBackupCorrupt"}', value: 1}]}
  - name: MurderBackendDown
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_up{instance="f1", backend="be1"}', values: 1x10 0x10}
      - {series: 'murder_backend_up{instance="f2", backend="be1"}', values: 1x20}
      - {series: 'murder_backend_up{instance="f2", backend="be2"}', values: 1x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 13m, exp_samples: [{labels: '{alertname="MurderBackendDown"}', value: 1}]}
  - name: MurderBackendFailing
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_service_verdict{instance="f1", backend="be1", service="lmtp", verdict="failing"}', values: 0x9 1x10}
      - {series: 'murder_backend_service_verdict{instance="f1", backend="be1", service="lmtp", verdict="up"}', values: 1x9 0x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{alertname="MurderBackendFailing"}', value: 1}]}
  - name: MurderBackendFillsUp
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_partition_size_bytes{instance="c1", backend="be1", partition="partition-default"}', values: 100x90}
      - {series: 'murder_backend_partition_free_bytes{instance="c1", backend="be1", partition="partition-default"}', values: 11x29 10x29 3x30}
      - {series: 'murder_backend_partition_size_bytes{instance="c1", backend="be1", partition="sievedir"}', values: 100x90}
      - {series: 'murder_backend_partition_free_bytes{instance="c1", backend="be1", partition="sievedir"}', values: 11x29 10x29 3x30}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 29m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 44m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 59m, exp_samples: [{labels: '{alertname="MurderBackendFillsUp"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 63m, exp_samples: [{labels: '{alertname="MurderBackendFillsUp"}', value: 1}, {labels: '{alertname="MurderBackendNearlyFull"}', value: 1}]}
  - name: MurderBackendNearlyFull
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_partition_inodes{instance="c1", backend="be1", partition="partition-default"}', values: 100x90}
      - {series: 'murder_backend_partition_free_inodes{instance="c1", backend="be1", partition="partition-default"}', values: 11x29 10x29 3x30}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 29m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 59m, exp_samples: [{labels: '{alertname="MurderBackendFillsUp"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 63m, exp_samples: [{labels: '{alertname="MurderBackendFillsUp"}', value: 1}, {labels: '{alertname="MurderBackendNearlyFull"}', value: 1}]}
  - name: MurderBackendFillsUp by the days left, across a leader change
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_partition_days_left{instance="c1", backend="be1", partition="partition-default"}', values: 30x29 29x9 stale}
      - {series: 'murder_backend_partition_days_left{instance="c2", backend="be1", partition="partition-default"}', values: _x40 29x19 1x30}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 29m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 46m, exp_samples: [{labels: '{alertname="MurderBackendFillsUp"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 63m, exp_samples: [{labels: '{alertname="MurderBackendFillsUp"}', value: 1}, {labels: '{alertname="MurderBackendNearlyFull"}', value: 1}]}
  - name: MurderReplicaTooSmall
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_replica_too_small{instance="c1", backend="be1r"}', values: 0x19 1x30}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 30m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 36m, exp_samples: [{labels: '{alertname="MurderReplicaTooSmall"}', value: 1}]}
  - name: MurderBackendProcesses
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_process_limit{instance="c1", backend="be1", service="imap"}', values: 1000x40}
      - {series: 'murder_backend_processes_needed{instance="c1", backend="be1", service="imap"}', values: 799x9 1000x2 799x6 800x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 13m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 19m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 26m, exp_samples: [{labels: '{alertname="MurderBackendProcesses"}', value: 1}]}
  - name: MurderBackendSlow
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_service_verdict{instance="f1", backend="be1", service="lmtp", verdict="slow"}', values: 0x9 1x4 0 1x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 15m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{alertname="MurderBackendSlow"}', value: 1}]}
  - name: MurderBackendRefusesUs
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_login_failures_total{instance="f1", backend="be1", service="imap"}', values: 3x10 3+1x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{alertname="MurderBackendRefusesUs"}', value: 1}]}
  - name: MurderBackendRefusesUs ends with the outage
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_backend_login_failures_total{instance="f1", backend="be1", service="imap"}', values: 3x10 9x10}
      - {series: 'murder_backend_up{instance="f1", backend="be1"}', values: 1x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: []}
  - name: MurderMailWaits
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_lmtp_recipients_total{instance="f1", stage="data", result="ok"}', values: 0+100x40}
      - {series: 'murder_lmtp_recipients_total{instance="f1", stage="data", result="deferred"}', values: 0+10x20 200+20x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 32m, exp_samples: [{labels: '{alertname="MurderMailWaits"}', value: 1}]}
  - name: MurderNoMail
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_lmtp_recipients_total{instance="f1", stage="data", result="ok"}', values: 0+1x20 20x20}
      - {series: 'murder_lmtp_recipients_total{instance="f1", stage="data", result="deferred"}', values: 0+1x40}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 32m, exp_samples: [{labels: '{alertname="MurderNoMail"}', value: 1}]}
  - name: MurderMailAlert
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_lmtp_alerts_total{instance="f1", kind="loop"}', values: _x10 1x40}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 8m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{alertname="MurderMailAlert"}', value: 1}]}
  - name: MurderLoginsFail
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_logins_total{instance="f1", protocol="imap", mechanism="plain", result="ok"}', values: 0+90x40}
      - {series: 'murder_logins_total{instance="f1", protocol="imap", mechanism="plain", result="unavailable"}', values: 0+9x20 180+20x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 32m, exp_samples: [{labels: '{alertname="MurderLoginsFail"}', value: 1}]}
  - name: MurderPanic
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_imap_panics_total{instance="f1"}', values: 0x10 1x10}
      - {series: 'murder_nntp_panics_total{instance="f2"}', values: 0x10 1x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{alertname="MurderPanic"}', value: 2}]}
  - name: MurderDiskFills
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_disk_free_bytes{instance="c1"}', values: 3000000000x10 1000000000x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 22m, exp_samples: [{labels: '{alertname="MurderDiskFills"}', value: 1}]}
  - name: MurderCertificateEnds
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_certificate_expiry_seconds{instance="c1"}', values: 1209900x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 4m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 6m, exp_samples: [{labels: '{alertname="MurderCertificateEnds"}', value: 1}]}
  - name: MurderTLSCertificateExpires
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_tls_certificate_expiry_seconds{instance="c1", use="backend", name="be1"}', values: 1209900x10 9000000x10}
      - {series: 'murder_tls_certificate_expiry_seconds{instance="f1", use="backend", name="be1"}', values: 1209900x10 9000000x10}
      - {series: 'murder_tls_certificate_expiry_seconds{instance="c1", use="node", name="node.pem"}', values: 1000x20}
      - {series: 'murder_tls_certificate_expiry_seconds{instance="c1", use="cluster_ca", name="ca.pem"}', values: 1000x20}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 4m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 6m, exp_samples: [{labels: '{alertname="MurderTLSCertificateExpires"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 13m, exp_samples: []}
  - name: MurderReloadFailed
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_config_last_reload_successful{instance="c1"}', values: 1 0x10 1x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 4m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{alertname="MurderReloadFailed"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 14m, exp_samples: []}
  - name: MurderAuthorityEnds
    interval: 1m
    input_series:
      - {series: 'up{job="murder", instance="c1"}', values: 1x400}
      - {series: 'murder_authority_expiry_seconds{instance="c1"}', values: 31539600x200}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 119m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 122m, exp_samples: [{labels: '{alertname="MurderAuthorityEnds"}', value: 1}]}
