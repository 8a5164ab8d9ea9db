# Severity "page" needs action now; "ticket" can wait for working hours. runbook is the first command to run, and
# description says how to continue. "make docs" generates docs/runbooks/alerts.md from this file.
# The rules expect a scrape job "murder" with every node: docs/guides/monitoring.md. murder.test.yml tests them.
groups:
  - name: murder-cluster
    rules:
      - alert: MurderAllSilent
        expr: absent(up{job="murder"} == 1)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Prometheus reaches no node, so mail may be down"
          runbook: "murderctl node list"
          description: "If the command works, check admin.listen and the firewall between Prometheus and the nodes. Otherwise start the nodes. If most coordinators are permanently lost, see docs/runbooks/recovery.md#the-quorum-is-lost-permanently."
      - alert: MurderNodeDown
        expr: up{job="murder"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
          runbook: "murderctl cluster health"
          description: "On that host, run systemctl status murderd and read the log. systemd does not restart it after exit code 76 or 78; see docs/reference/exit-codes.md. If the host is lost, remove the node with murderctl node remove and join a new one."
      - alert: MurderNodeRestarts
        expr: changes(process_start_time_seconds{job="murder"}[1h]) > 3
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} restarted more than three times in an hour"
          runbook: "journalctl -u murderd -g 'WARN|ERROR'"
          description: "Run the command on that host. The last lines before each start give the cause. If there are none, check the kernel log for out-of-memory kills."
      - alert: MurderNoLeader
        expr: murder_has_leader == 0
        for: 15s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has no leader, so mailboxes cannot be created, moved or shared through it"
          runbook: "murderctl node list"
          description: "If only this node reports it, check its connection to port 7401 of the coordinators. If all do, start enough coordinators for a majority. Known mailboxes need no leader, but replication through the coordinators stops until there is one. If the majority is permanently lost, see docs/runbooks/recovery.md#the-quorum-is-lost-permanently."
      - alert: MurderNodeSilent
        expr: count(murder_peer_silence_seconds > 10) by (peer) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the leader cannot reach {{ $labels.peer }}"
          runbook: "murderctl cluster health"
          description: "Start that node, or check that its port 7401 is reachable. If it is a voter, one more failure may stop all changes. A hung coordinator can stall backends that have no agent, so restart it. If it will not return, remove it with murderctl node remove."
      - alert: MurderNoSpareVoter
        expr: murder_spare_voters < 1 and murder_voters > 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "one more failed voter will stop all changes"
          runbook: "murderctl cluster health"
          description: "Restore or replace the missing coordinator. Do not restart any other coordinator until it votes again."
      - alert: MurderLag
        expr: murder_lag_entries > 1000 or murder_leader_silence_seconds > 10
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the map of {{ $labels.instance }} is out of date"
          runbook: "murderctl node status"
          description: "Run the command on that node. Check its CPU load, its disk and its connection to the leader. It catches up automatically once the cause is gone."
      - alert: MurderMapStalled
        expr: murder_map_stalled_seconds > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the map of {{ $labels.instance }} is behind the leader's and does not advance"
          runbook: "murderctl doctor"
          description: "The node defers mail for new mailboxes. Check that the leader can connect to its cluster port, then its log and free disk space. If it is receiving a large snapshot, wait."
      # The leader's view also covers nodes that are not scraped or that run an older release.
      - alert: MurderPeerStalled
        expr: murder_peer_stalled_seconds > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "the leader reports that the map of {{ $labels.peer }} does not advance"
          runbook: "murderctl doctor"
          description: "Proceed as for MurderMapStalled. This alert also covers nodes that are not scraped."
      - alert: MurderStoreSlow
        expr: murder_store_call_age_seconds > 1
        labels: {severity: page}
        annotations:
          summary: "the disk of {{ $labels.instance }} does not respond"
          runbook: "murderctl node check-disk"
          description: "The coordinator exits after 10 seconds, so that another can lead. Run the command on that host, and check the kernel log and other I/O load."
      - alert: MurderDiskSlow
        expr: murder_disk_flush_seconds >= 0.1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the disk of {{ $labels.instance }} is slow, which can delay folder changes"
          runbook: "murderctl node check-disk"
          description: "Run the command on that host, and check the kernel log and other I/O load. A slow leader hands over if another voter has a fast disk."
      - alert: MurderCopyDiffers
        expr: murder_copy_diverged == 1
        labels: {severity: page}
        annotations:
          summary: "the map of {{ $labels.instance }} differs from that of most voters"
          runbook: "murderctl node list"
          description: "A frontend or agent fetches a new map automatically. For a coordinator, stop it, remove it with murderctl node remove, check its memory and disk, empty its data directory and join it again."
      # Each change counts twice: lost, found. Restarts, as of an upgrade, change the lead too.
      - alert: MurderLeaderChanges
        expr: increase(murder_leader_changes_total[10m]) > 6 unless on () (time() - max(process_start_time_seconds{job="murder"}) < 900)
        labels: {severity: ticket}
        annotations:
          summary: "the leader changed often in ten minutes, although no node was restarted"
          runbook: "murderctl node list"
          description: "Check the coordinators for packet loss, CPU overload and slow disks (murderctl node check-disk). Across sites, set cluster.timing to wan."
      - alert: MurderVersionBlocked
        expr: murder_cluster_version_blocked_by == 1
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.peer }} runs an old release and blocks the new cluster version"
          runbook: "murderctl cluster upgrade"
          description: "Install the new package on that node and restart it. If it no longer exists, remove it with murderctl node remove."
  - name: murder-map
    rules:
      - alert: MurderMUPDATEAlarm
        expr: increase(murder_mupdate_alarms_total[15m]) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} blocked a backend or Cyrus frontend from dropping mailboxes"
          runbook: "murderctl doctor"
          description: "Do not run cyrus ctl_mboxlist -m anywhere until you know the cause, which the node's log names. Check for a changed servername or an unmounted volume. If the map really shrank by half, run murderctl node allow-shrink on that node."
      - alert: MurderMailboxesMissing
        expr: max by (backend) (murder_mailboxes_missing) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.backend }} lacks mailboxes that the map has there, and their mail is deferred"
          runbook: "murderctl doctor"
          description: "Mount or restore the backend's data before the MTA's queue expires. If the mailboxes are gone and no backup has them, run murderctl backend forget; their mail then bounces. See docs/runbooks/conflicts.md#missing-mailboxes."
      # A failed round is retried after at most an hour. Only the leader counts, and the leader can change.
      - alert: MurderReconcileFails
        expr: sum by (backend) (increase(murder_reconcile_rounds_total{result="failed"}[2h])) > 0 unless on (backend) time() - max by (backend) (max_over_time(murder_reconcile_last_success_timestamp_seconds[2h])) < 7200
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "the map could not be compared with {{ $labels.backend }} for over an hour, so differences are not repaired"
          runbook: "murderctl backend check {{ $labels.backend }}"
          description: "The command runs a round and shows its error. Check that the coordinators reach the backend's IMAP port and trust its certificate, and that move.authname is in its admins with the right password. See docs/guides/reconciliation.md#if-a-backend-is-not-reconciled."
      # The range bridges a change of leader. Without a leader, MurderNoLeader fires instead.
      - alert: MurderReplicationStopped
        expr: max by (backend) (max_over_time(murder_backend_replication_stopped[1m])) == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.backend }} has stopped replicating, so its new mail may have no second copy"
          runbook: "murderctl doctor"
          description: "The command names the cause, such as a hung coordinator, a dead agent or a sync_client that is not running. Do not fail over: the replica lacks that mail. See docs/runbooks/troubleshooting.md#replication-has-stopped."
      - alert: MurderReplicaBehind
        expr: max by (backend) (murder_backend_replica_lag_seconds) > 300
        labels: {severity: ticket}
        annotations:
          summary: "the replica of {{ $labels.backend }} is more than 5 minutes behind, so a failover would lack that mail"
          runbook: "murderctl backend replica list"
          description: "Check that sync_client runs on the backend, and read its log. Run cyrus sync_client -L -u USER for users whom it has skipped, unless murderctl doctor says that the replica is ahead: that would delete their mail. See docs/runbooks/failover.md#a-backend-has-no-working-replica."
      - alert: MurderReplicaDown
        expr: max by (backend) (murder_backend_replica_up) == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the replica of {{ $labels.backend }} cannot be read, so that backend cannot fail over"
          runbook: "murderctl backend replica list"
          description: "The command shows the error. Start Cyrus on the replica, and check that move.authname is in its admins."
      # The range bridges a new leader's first measurement. Three causes have alerts of their own.
      - alert: MurderNoWorkingReplica
        expr: max by (backend) (max_over_time(murder_backend_redundancy_lost[2m])) == 1 unless on (backend) (murder_backend_replica_up == 0 or murder_backend_replication_stopped == 1 or murder_backend_replica_lag_seconds > 300)
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.backend }} has no working replica, so its new mail may have no second copy"
          runbook: "murderctl doctor"
          description: "The command names the cause. After a failover, run murderctl backend return with --rejoin for the old server, or declare a new replica. If the backend needs none, turn off any synchronous replication, and run murderctl backend replica remove. See docs/runbooks/failover.md#a-backend-has-no-working-replica."
      # The frontends' metric also works without a leader.
      - alert: MurderNotProtected
        expr: (min by (backend) (murder_backend_protected) == 0 or max by (backend) (murder_sync_suspended) == 1) unless on (backend) murder_backend_sync_deferring == 1
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.backend }} should replicate synchronously, but its acknowledged mail may have no second copy"
          runbook: "murderctl doctor"
          description: "The command names the cause. If it finds none, the mailboxes are still being compared. Protection resumes automatically. See docs/guides/replicas.md#mail-is-deferred-or-not-protected."
      - alert: MurderSyncDefersMail
        expr: max by (backend) (murder_backend_sync_deferring) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.backend }} requires a working replica and has none, so all its mail is deferred"
          runbook: "murderctl doctor"
          description: "Repair the replica. To accept mail without a second copy meanwhile, run murderctl backend replica sync BACKEND prefer. See docs/guides/replicas.md#mail-is-deferred-or-not-protected."
      - alert: MurderBackendFenced
        expr: max by (backend) (murder_backend_fenced) == 1
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.backend }} is fenced, and may have mail that was never replicated"
          runbook: "murderctl doctor"
          description: "If the server replicates directly, disable that before Cyrus starts there, or it overwrites newer mail. Then run murderctl backend return with --rejoin. If its disks are lost, replace it with murderctl backend token NAME --replica-of SUCCESSOR, and backend join on a new machine. See docs/runbooks/failover.md#when-the-server-is-back."
      - alert: MurderMoveStuck
        expr: murder_reservation_oldest_seconds{kind="move"} > 900
        labels: {severity: ticket}
        annotations:
          summary: "a mailbox has been moving for over 15 minutes, and its mail is deferred"
          runbook: "murderctl doctor"
          description: "If murderctl move status lists the move, follow its error. A large XFER can take this long, so check whether it is still running. If not, find the backend that has the mail and run murderctl mailbox resolve NAME --holder BACKEND."
      - alert: MurderMoveFailed
        expr: max(murder_moves{step="failed"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "a move of a user or shared mailbox has failed or is suspect"
          runbook: "murderctl doctor"
          description: "murderctl move show names the cause. If the move has failed, fix that and run murderctl move retry. If it is suspect, the user is already on the target: restore what is missing before you run murderctl move abort USER. See docs/guides/moving.md#if-a-move-fails."
      - alert: MurderOldMasterLost
        expr: murder_migration_late_seconds > 15 and on (instance) murder_migration_phase{phase="follow"} == 1
        labels: {severity: page}
        annotations:
          summary: "the old MUPDATE master is authoritative and unreachable, so mailboxes cannot be created, moved or shared"
          runbook: "murderctl doctor"
          description: "Start the old master. If it is permanently lost, run murderctl migrate takeover --old-is-gone. See docs/guides/migration.md#failures."
      - alert: MurderOldMasterBehind
        expr: murder_migration_owed_seconds > 5 unless on (instance) murder_migration_frontend_follows
        labels: {severity: page}
        annotations:
          summary: "the old MUPDATE master is behind, so Cyrus frontends that follow it bounce mail for new users"
          runbook: "murderctl doctor"
          description: "Start the old master, or point the Cyrus frontends at this cluster. See docs/guides/migration.md#5-frontends."
      - alert: MurderFrontendBehind
        expr: murder_migration_frontend_follows == 0 and on (instance) (murder_migration_late_seconds > 5 or murder_migration_owed_seconds > 5) and on (instance) murder_migration_phase{phase="lead"} == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.frontend }} follows the old MUPDATE master, which is behind, and bounces mail for new users"
          runbook: "murderctl doctor"
          description: "Take that frontend out of service. Start the old master, or point the frontend at this cluster. See docs/guides/migration.md#5-frontends."
      - alert: MurderSnapshotOld
        expr: murder_snapshot_age_seconds > 86400 and delta(murder_applied_index[1d]) > 20000
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has written no snapshot for a day, so its Raft log keeps growing"
          runbook: "journalctl -u murderd -g snapshot"
          description: "Run the command on that host. Check its free disk space and cluster.snapshot_threshold."
      - alert: MurderRestoreSlow
        expr: murder_restore_last_seconds > 0.5 * murder_trailing_log_seconds
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} loads snapshots so slowly that it may never catch up"
          runbook: "murderctl node status"
          description: "Raise cluster.trailing_logs on the coordinators and reload them. Check the node's CPU, memory and network."
      - alert: MurderBackupOld
        expr: murder_backup_age_seconds > 2 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "the newest scheduled backup on {{ $labels.instance }} is more than two days old"
          runbook: "murderctl doctor"
          description: "Look for 'backup failed' in that node's log. backup.dir must exist, have free space, and be writable in the systemd unit. See docs/guides/backups.md#back-up-the-map."
      - alert: MurderMailBackupOld
        expr: max by (backend) (murder_mail_backup_age_seconds > 2 * murder_mail_backup_interval_seconds)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.backend }} has accounts without a backup for twice backup.mail.every"
          runbook: "murderctl doctor"
          description: "The command shows the cause: a backup node that is down, a repository that is full or not mounted, an unreachable backend, or one that no backup node covers. Correct it, and the node retries within four hours; murderctl backup mail run starts at once. A first run can take days; murderctl status shows its progress. If doctor says that scheduled runs are suspended, most accounts of the last run have left the map, as in a rebuilt cluster: restore them first, because a run lets their backups expire."
      - alert: MurderMailBackupIncomplete
        expr: max by (backend) (murder_mail_backup_incomplete_accounts) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "the last backup could not read all mail on {{ $labels.backend }}"
          runbook: "murderctl backup mail run"
          description: "The command tries again, and lists each account with the cause. Unreadable mail keeps its earlier backup. Start a backend that is down. Run murderctl backend reconcile, in case a folder was only deleted. If a folder or message is corrupt, repair it on the backend with cyrus reconstruct, and restore what is then missing with murderctl backup mail restore."
      - alert: MurderMailBackupCorrupt
        expr: max by (backup_node) (murder_mail_backup_faults) > 0
        labels: {severity: ticket}
        annotations:
          summary: "the repository of {{ $labels.backup_node }} has corrupt or absent objects"
          runbook: "murderctl backup mail verify"
          description: "The command lists the affected accounts and objects; --all includes the older runs. Check the disk or the bucket's lifecycle rules, and put those objects back if you have older versions of them. Then run murderctl backup mail run, which stores the mail again if the backend still has it, and ends the alert."
  - name: murder-mail
    rules:
      - alert: MurderBackendDown
        expr: min by (backend) (murder_backend_up) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "a frontend cannot use a service of {{ $labels.backend }}"
          runbook: "murderctl status"
          description: "The command shows the cause and how many users are affected; murderctl user list --server NAME lists them. Start Cyrus, or correct the network, certificate or login that it names. Frontends reconnect automatically, and the MTA retries. If the server is lost and has a replica, see docs/runbooks/failover.md#fail-over."
      - alert: MurderBackendFailing
        expr: max by (backend) (murder_backend_service_verdict{verdict="failing"}) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.backend }} responds, but cannot store or open mail"
          runbook: "murderctl doctor"
          description: "The command shows Cyrus's reply and the partition. On that host, check that it is mounted read-write and has free space and inodes. The MTA retries deferred mail. If the disks are lost and the backend has a replica, see docs/runbooks/failover.md#fail-over."
      # cluster/backends/capacity has the same thresholds.
      - alert: MurderBackendFillsUp
        expr: count by (backend) (murder_backend_partition_free_bytes <= 0.1 * murder_backend_partition_size_bytes or murder_backend_partition_free_inodes <= 0.1 * murder_backend_partition_inodes or murder_backend_partition_days_left < 30)
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "a disk of {{ $labels.backend }} has used 90 % of its space or inodes, or is full within 30 days"
          runbook: "murderctl doctor"
          description: "The command names the partition and the days left. Enlarge that file system, or review the plan of murderctl backend rebalance. See docs/guides/moving.md#a-backend-is-filling-up."
      - alert: MurderBackendNearlyFull
        expr: count by (backend) (murder_backend_partition_free_bytes <= 0.03 * murder_backend_partition_size_bytes or murder_backend_partition_free_inodes <= 0.03 * murder_backend_partition_inodes or murder_backend_partition_days_left < 2)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "a disk of {{ $labels.backend }} has used 97 % of its space or inodes, or is full within two days"
          runbook: "murderctl doctor"
          description: "Mail is deferred once it is full. Enlarge that file system, or move large users with murderctl move user. Delete none of Cyrus's files. See docs/guides/moving.md#a-backend-is-filling-up."
      - alert: MurderReplicaTooSmall
        expr: max by (backend) (murder_backend_replica_too_small) == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "the replica {{ $labels.backend }} is too small for its backend's mail"
          runbook: "murderctl doctor"
          description: "The command shows both sizes. Enlarge the replica's partitions, or move users off its backend with murderctl move user. See docs/reference/replication.md#disk-space-of-a-replica."
      - alert: MurderBackendProcesses
        expr: max by (backend, service) (murder_backend_processes_needed / murder_backend_process_limit) >= 0.8
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.backend }} needs 80 % of the maxchild of {{ $labels.service }}, or would after a failover"
          runbook: "murderctl doctor"
          description: "At the limit, new connections wait and then fail. For IMAP, run murderctl backend join --maxchild auto on that server. For another service, raise maxchild in cyrus.conf. See docs/guides/moving.md#a-backend-is-filling-up."
      # An overloaded service alternates between slow and up.
      - alert: MurderBackendSlow
        expr: max by (backend, service) (avg_over_time(murder_backend_service_verdict{verdict="slow"}[5m])) > 0.5
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "a service of {{ $labels.backend }} responds slowly, so clients wait"
          runbook: "murderctl backend status {{ $labels.backend }}"
          description: "The command names the service. On that host, check the load, the disks, reverse DNS lookups of the frontends, and the service's maxchild in cyrus.conf."
      - alert: MurderBackendRefusesUs
        expr: sum by (backend) (increase(murder_backend_login_failures_total[5m])) > 0 unless min by (backend) (murder_backend_up) == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.backend }} rejects the frontends' login"
          runbook: "murderctl backend status {{ $labels.backend }}"
          description: "Check that the password for backends.default.authname matches the backend's, and that the name is in proxyservers in its imapd.conf."
      - alert: MurderMailWaits
        expr: sum(increase(murder_lmtp_recipients_total{result="deferred"}[5m])) > 5 and sum(rate(murder_lmtp_recipients_total{result="deferred"}[5m])) > 0.1 * sum(rate(murder_lmtp_recipients_total[5m]))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "more than 10 % of incoming mail is deferred"
          runbook: "murderctl doctor"
          description: "If the command finds nothing, look up the replies from the MTA's log in docs/runbooks/troubleshooting.md#mail-is-deferred-or-bounces."
      - alert: MurderNoMail
        expr: sum by (instance) (increase(murder_lmtp_recipients_total{result="deferred"}[5m])) > 3 unless sum by (instance) (increase(murder_lmtp_recipients_total{stage="data",result="ok"}[5m])) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} defers all mail"
          runbook: "murderctl doctor"
          description: "Run the command on that frontend. Check its spool directory and its connections to the backends' LMTP port."
      # The first event makes the series, and increase() sees only the second.
      - alert: MurderMailAlert
        expr: sum by (instance, kind) (increase(murder_lmtp_alerts_total[15m])) > 0 or (murder_lmtp_alerts_total > 0 unless murder_lmtp_alerts_total offset 15m)
        labels: {severity: ticket}
        annotations:
          summary: "delivery on {{ $labels.instance }} found a problem: {{ $labels.kind }}"
          runbook: "journalctl -u murderd -g 'WARN|ERROR'"
          description: "The log on that host names the mailbox. For loop, correct the backend's address, which leads to the frontend. For not_at_backend, check the backend's data and run murderctl doctor. For identity, check the frontends' LMTP login on the backend. Report a panic as a bug."
      - alert: MurderLoginsFail
        expr: sum(rate(murder_logins_total{result="unavailable"}[5m])) > 0.1 * sum(rate(murder_logins_total[5m]))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "more than 10 % of logins fail because passwords cannot be checked"
          runbook: "murderctl backend list"
          description: "Run murderctl user test NAME --password on a frontend to see which source is unavailable. For saslauthd, also try testsaslauthd. With users.passthrough, check the backends."
      - alert: MurderPanic
        expr: increase(murder_imap_panics_total[1h]) > 0 or increase(murder_pop3_panics_total[1h]) > 0 or increase(murder_sieve_panics_total[1h]) > 0 or increase(murder_nntp_panics_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "a session on {{ $labels.instance }} ended with an internal error"
          runbook: "journalctl -u murderd -g ERROR"
          description: "Other sessions are not affected. Save the stack trace from that host's log, and report it as a bug."
  - name: murder-machine
    rules:
      - alert: MurderDiskFills
        expr: murder_disk_free_bytes < 2e9
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has less than 2 GB of free disk space"
          runbook: "df -h /var/lib/murder"
          description: "Free space on that host, because a coordinator stops when its disk is full. See docs/runbooks/recovery.md#a-disk-is-full."
      - alert: MurderCertificateEnds
        expr: murder_certificate_expiry_seconds - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "the node certificate of {{ $labels.instance }} expires within 14 days"
          runbook: "murderctl node status"
          description: "Renewal is automatic, but needs the leader. Run the command on that node, check its clock, and look for 'renewing the certificate failed' in its log."
      - alert: MurderAuthorityEnds
        expr: murder_authority_expiry_seconds - time() < 365 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "the cluster CA expires within a year, as reported by {{ $labels.instance }}"
          runbook: "murderctl cluster rotate-keys"
          description: "Run the command on a coordinator while all nodes are up, then again with --yes. It causes no downtime. See docs/guides/certificates.md#rotate-the-clusters-keys."
      - alert: MurderTLSCertificateExpires
        expr: min by (use, name) (murder_tls_certificate_expiry_seconds{use!="node", use!="cluster_ca"}) - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "a certificate in the chain of {{ $labels.name }} ({{ $labels.use }}) has expired or expires within 14 days"
          runbook: "murderctl doctor"
          description: "The command names the certificate and the nodes, and says if renewed files cannot be loaded. Connections that depend on it fail once it has expired. See docs/guides/certificates.md#expiry-warnings."
      - alert: MurderReloadFailed
        expr: murder_config_last_reload_successful == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} could not reload its configuration, so it uses the old settings and its next start may fail"
          runbook: "murderctl doctor"
          description: "The command shows the error. Run murderd config check on that node, correct the file, and reload. Do not restart the node before the check passes."
