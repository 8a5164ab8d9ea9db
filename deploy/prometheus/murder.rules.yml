# Alerts: a page is worth waking somebody for, a ticket can wait till morning. A runbook begins with the command to type.
# The scrape job is called "murder" and has every node: docs/operations.md. promtool tests them with murder.test.yml.
groups:
  - name: murder-cluster
    rules:
      - alert: MurderAllSilent
        expr: absent(up{job="murder"} == 1)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "no node answers Prometheus: nobody may be getting mail"
          runbook: "murderctl cluster status  # on any node; if the majority is lost: docs/recovery.md"
      - alert: MurderNodeDown
        expr: up{job="murder"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: "murderctl cluster health  # then, on that machine: systemctl status murderd"
      - alert: MurderNodeRestarts
        expr: changes(process_start_time_seconds{job="murder"}[1h]) > 3
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} starts again and again"
          runbook: "journalctl -u murderd -g 'WARN|ERROR'  # there: it says why it ended"
      - alert: MurderNoLeader
        expr: murder_has_leader == 0
        for: 15s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} knows no leader: no mailbox can be made, moved or shared"
          runbook: "murderctl cluster status"
      - alert: MurderNodeSilent
        expr: count(murder_peer_silence_seconds > 10) by (peer) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the leader has not heard of {{ $labels.peer }}; if it votes, one more loss may stop all changes"
          runbook: "murderctl cluster health"
      - alert: MurderNoSpareVoter
        expr: murder_spare_voters < 1 and murder_voters > 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "one more voter lost, and nothing can be changed any more"
          runbook: "murderctl cluster health"
      - alert: MurderLag
        expr: murder_lag_entries > 1000 or murder_leader_silence_seconds > 10
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has an old copy of the map"
          runbook: "murderctl node status  # on it"
      - alert: MurderMapStalled
        expr: murder_map_stalled_seconds > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the map of {{ $labels.instance }} is behind the leader's and does not advance"
          runbook: "murderctl doctor"
      # The leader's view also covers nodes that are not scraped or that run an older release.
      - alert: MurderPeerStalled
        expr: murder_peer_stalled_seconds > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "the leader reports that the map of {{ $labels.peer }} does not advance"
          runbook: "murderctl doctor"
      - alert: MurderStoreSlow
        expr: murder_store_call_age_seconds > 1
        labels: {severity: page}
        annotations:
          summary: "the disk of {{ $labels.instance }} does not answer; after ten seconds its coordinator stops"
          runbook: "murderctl check disk  # on it"
      - alert: MurderCopyDiffers
        expr: murder_copy_diverged == 1
        labels: {severity: page}
        annotations:
          summary: "the copy of {{ $labels.instance }} differs from that of a majority of the voters"
          runbook: "murderctl cluster status  # says what to do"
      # Each change counts twice: lost, found. Restarts, as of an upgrade, change the lead too.
      - alert: MurderLeaderChanges
        expr: increase(murder_leader_changes_total[10m]) > 6 unless on () (time() - max(process_start_time_seconds{job="murder"}) < 900)
        labels: {severity: ticket}
        annotations:
          summary: "the lead changed often in ten minutes, and no node was restarted"
          runbook: "murderctl cluster status"
      - alert: MurderVersionBlocked
        expr: murder_cluster_version_blocked_by == 1
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.peer }} keeps the cluster from the new version"
          runbook: "murderctl cluster upgrade  # or, if the node is gone for good: murderctl member remove"
  - name: murder-map
    rules:
      - alert: MurderMUPDATEAlarm
        expr: increase(murder_mupdate_alarms_total[15m]) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} blocked a backend or Cyrus frontend from dropping mailboxes"
          runbook: "murderctl doctor  # no ctl_mboxlist -m anywhere until it is clear"
      - alert: MurderMailboxesMissing
        expr: max by (backend) (murder_mailboxes_missing) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.backend }} lacks mailboxes that the map has there, and their mail is deferred"
          runbook: "murderctl doctor  # check the backend's volumes; if the mailboxes are gone: murderctl backend forget"
      - alert: MurderMoveStuck
        expr: murder_reservation_oldest_seconds{kind="move"} > 900
        labels: {severity: ticket}
        annotations:
          summary: "a mailbox has been on the move for long, and mail for it waits"
          runbook: "murderctl doctor"
      - alert: MurderOldMasterLost
        expr: murder_migration_late_seconds > 15 and on (instance) murder_migration_phase{phase="follow"} == 1
        labels: {severity: page}
        annotations:
          summary: "the old MUPDATE master decides and does not answer: no mailbox can be made, moved or shared"
          runbook: "murderctl doctor  # start the old master; if it is dead for good, take over from it"
      - alert: MurderOldMasterBehind
        expr: murder_migration_owed_seconds > 5 unless on (instance) murder_migration_frontend_follows
        labels: {severity: page}
        annotations:
          summary: "Cyrus frontends that still follow the old MUPDATE master refuse mail to new users"
          runbook: "murderctl doctor  # start the old master, or let the frontends follow this cluster"
      - alert: MurderFrontendBehind
        expr: murder_migration_frontend_follows == 0 and on (instance) (murder_migration_late_seconds > 5 or murder_migration_owed_seconds > 5) and on (instance) murder_migration_phase{phase="lead"} == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.frontend }} follows the old MUPDATE master, which is behind, and refuses mail to new users"
          runbook: "murderctl doctor  # start the old master, or let the frontend follow this cluster"
      - alert: MurderSnapshotOld
        expr: murder_snapshot_age_seconds > 86400 and delta(murder_applied_index[1d]) > 20000
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} wrote no snapshot for a day although much was changed: its log grows"
          runbook: "journalctl -u murderd -g snapshot  # on it"
      - alert: MurderRestoreSlow
        expr: murder_restore_last_seconds > 0.5 * murder_trailing_log_seconds
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} reads a snapshot nearly as slowly as the log leaves it behind, and may never catch up"
          runbook: "murderctl node status  # raise cluster.trailing_logs on the coordinators"
      - alert: MurderBackupOld
        expr: murder_backup_age_seconds > 2 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "the newest scheduled backup on {{ $labels.instance }} is old"
          runbook: "murderctl doctor"
  - name: murder-mail
    rules:
      - alert: MurderBackendDown
        expr: min by (backend) (murder_backend_up) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "a frontend does not reach {{ $labels.backend }}: its users have no mailbox, and their mail waits"
          runbook: "murderctl backend status {{ $labels.backend }}  # nothing is lost meanwhile"
      - alert: MurderBackendRefusesUs
        expr: sum by (backend) (increase(murder_backend_login_failures_total[5m])) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.backend }} refuses the frontends' identity"
          runbook: "murderctl backend status {{ $labels.backend }}  # the password, and proxyservers in its imapd.conf"
      - alert: MurderMailWaits
        expr: sum(increase(murder_lmtp_recipients_total{result="deferred"}[5m])) > 5 and sum(rate(murder_lmtp_recipients_total{result="deferred"}[5m])) > 0.1 * sum(rate(murder_lmtp_recipients_total[5m]))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "more than a tenth of the mail is told to come again"
          runbook: "murderctl doctor  # then the replies in the MTA's log"
      - alert: MurderNoMail
        expr: sum by (instance) (increase(murder_lmtp_recipients_total{result="deferred"}[5m])) > 3 unless sum by (instance) (increase(murder_lmtp_recipients_total{stage="data",result="ok"}[5m])) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} delivers nothing of what it is given"
          runbook: "murderctl doctor  # on it"
      # The first event makes the series, and increase() sees only the second.
      - alert: MurderMailAlert
        expr: sum by (instance, kind) (increase(murder_lmtp_alerts_total[15m])) > 0 or (murder_lmtp_alerts_total > 0 unless murder_lmtp_alerts_total offset 15m)
        labels: {severity: ticket}
        annotations:
          summary: "delivery on {{ $labels.instance }} met something that is wrong: {{ $labels.kind }}"
          runbook: "journalctl -u murderd -g 'WARN|ERROR'  # on it: names the mailbox"
      - alert: MurderLoginsFail
        expr: sum(rate(murder_logins_total{result="unavailable"}[5m])) > 0.1 * sum(rate(murder_logins_total[5m]))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "more than a tenth of the logins fail because nobody can judge the password"
          runbook: "murderctl backend list  # with saslauthd also testsaslauthd -u USER -p PASSWORD"
      - alert: MurderPanic
        expr: increase(murder_imap_panics_total[1h]) > 0 or increase(murder_pop3_panics_total[1h]) > 0 or increase(murder_sieve_panics_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "a session on {{ $labels.instance }} ended by a fault of this program"
          runbook: "journalctl -u murderd -g ERROR  # on it: keep it and report it"
  - name: murder-machine
    rules:
      - alert: MurderDiskFills
        expr: murder_disk_free_bytes < 2e9
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has little room left; a coordinator stops when there is none"
          runbook: "df -h /var/lib/murder  # on it"
      - alert: MurderCertificateEnds
        expr: murder_certificate_expiry_seconds - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "the certificate of {{ $labels.instance }} towards the other nodes was not renewed"
          runbook: "murderctl node status  # on it"
      - alert: MurderAuthorityEnds
        expr: murder_authority_expiry_seconds - time() < 365 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "the cluster's certificate authority ends within a year; {{ $labels.instance }} has a certificate of it"
          runbook: "murderctl cluster rotate-keys  # on a coordinator"
