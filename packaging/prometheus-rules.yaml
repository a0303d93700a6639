# Alert rules for the metrics of pgctl. They expect the scrape job to be named pgctl; see docs/guides/monitoring.md.
# Only the Raft leader reports on whole clusters, so those rules drop the label of the scrape target.
# The annotation runbook is a command. Every daemon also serves that text, at https://HOST:7432/ui/help/ALERT.
groups:
  - name: pgctl-clusters
    rules:
      - alert: PgctlClusterDown
        expr: max by (cluster, team) (pgctl_cluster_health{health="down"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} accepts no writes"
          description: "Run: pgctl status {{ $labels.cluster }}"
          runbook: pgctl explain PgctlClusterDown
      - alert: PgctlClusterDegraded
        expr: max by (cluster, team) (pgctl_cluster_health{health=~"degraded|creating"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} is degraded"
          description: "Run: pgctl status {{ $labels.cluster }}"
          runbook: pgctl explain PgctlClusterDegraded
      - alert: PgctlClustersAtRisk
        expr: count by (loss) (max by (cluster, loss) (pgctl_cluster_at_risk) == 1) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} clusters would not survive the loss of one {{ $labels.loss }}"
          description: "Run: pgctl whatif"
          runbook: pgctl explain PgctlClustersAtRisk
      - alert: PgctlPrimaryChanged
        expr: time() - max by (cluster, team) (pgctl_cluster_last_promotion_timestamp_seconds) < 600
        labels: {severity: info}
        annotations:
          summary: "Cluster {{ $labels.cluster }} had a failover or switchover"
          description: "Run: pgctl history {{ $labels.cluster }}"
          runbook: pgctl explain PgctlPrimaryChanged

  # A backup or drill that fails makes its cluster degraded. Adjust the ages to your schedules.
  - name: pgctl-backups
    rules:
      - alert: PgctlNoBackups
        expr: >-
          max by (cluster, team, repository) (pgctl_cluster_backups) == 0
          unless on (cluster) pgctl_cluster_health{health="stopped"} == 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no backup"
          description: "Run: pgctl backup list"
          runbook: pgctl explain PgctlNoBackups
      - alert: PgctlBackupOverdue
        expr: >-
          time() - max by (cluster, team, repository) (pgctl_cluster_last_backup_timestamp_seconds) > 2 * 86400
          unless on (cluster) pgctl_cluster_health{health="stopped"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.cluster }} is {{ $value | humanizeDuration }} old"
          description: "Run: pgctl backup list {{ $labels.cluster }}"
          runbook: pgctl explain PgctlBackupOverdue
      - alert: PgctlRecoveryWindowBehind
        expr: >-
          time() - max by (cluster, team, repository) (pgctl_cluster_recovery_window_end_timestamp_seconds)
          > max by (cluster, team, repository) (pgctl_cluster_max_data_loss_seconds) + 120
          unless on (cluster) pgctl_cluster_health{health="stopped"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The latest restorable time of {{ $labels.cluster }} is {{ $value | humanizeDuration }} ago"
          description: "Run: pgctl status {{ $labels.cluster }}"
          runbook: pgctl explain PgctlRecoveryWindowBehind
      - alert: PgctlRestoreUnproven
        expr: >-
          max by (cluster, team, repository) (pgctl_cluster_backups) > 0
          unless on (cluster, repository) time() - pgctl_cluster_last_drill_timestamp_seconds < 31 * 86400
          unless on (cluster) pgctl_cluster_health{health="stopped"} == 1
        for: 8d
        labels: {severity: info}
        annotations:
          summary: "No recent drill has proven that {{ $labels.cluster }} can be restored"
          description: "Set spec.pgctl.backup.verifySchedule, or run: pgctl backup verify {{ $labels.cluster }}"
          runbook: pgctl explain PgctlRestoreUnproven
      - alert: PgctlControllerFailing
        expr: pgctl_controller_failing > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The background work {{ $labels.controller }} keeps failing on {{ $labels.instance }}"
          description: "Look for controller.failing in: pgctl events"
          runbook: pgctl explain PgctlControllerFailing
      - alert: PgctlDiskFault
        expr: max by (host) (pgctl_host_disk_fault) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.host }} has stalled or failed"
          description: "Run: pgctl doctor"
          runbook: pgctl explain PgctlDiskFault
      - alert: PgctlSnapshotsFailing
        expr: max(pgctl_snapshot_failures) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The state of the installation is not being saved to its repository
          description: "Run: pgctl events"
          runbook: pgctl explain PgctlSnapshotsFailing

  - name: pgctl-instances
    rules:
      - alert: PgctlConnectionsNearLimit
        expr: sum without (state) (pgctl_instance_connections) / pgctl_instance_max_connections > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pg_instance }} uses {{ $value | humanizePercentage }} of max_connections"
          description: "Run: pgctl top {{ $labels.pg_instance }} --all"
          runbook: pgctl explain PgctlConnectionsNearLimit
      - alert: PgctlMemoryLow
        expr: pgctl_instance_memory_left_bytes < 64 * 1024 ^ 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pg_instance }} has {{ $value | humanize1024 }}B of memory left"
          description: "Run: pgctl top {{ $labels.pg_instance }}"
          runbook: pgctl explain PgctlMemoryLow
      - alert: PgctlSessionsBlocked
        expr: pgctl_instance_blocked_sessions > 0 and pgctl_instance_oldest_transaction_seconds > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} sessions of {{ $labels.pg_instance }} wait for locks"
          description: "Run: pgctl top {{ $labels.pg_instance }}"
          runbook: pgctl explain PgctlSessionsBlocked
      - alert: PgctlLongTransaction
        expr: pgctl_instance_oldest_transaction_seconds > 3 * 3600
        labels: {severity: warning}
        annotations:
          summary: "A transaction on {{ $labels.pg_instance }} has held back VACUUM for {{ $value | humanizeDuration }}"
          description: "Run: pgctl top {{ $labels.pg_instance }}"
          runbook: pgctl explain PgctlLongTransaction
      - alert: PgctlReplicationLag
        expr: pgctl_instance_replication_lag_bytes > 1024 ^ 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.standby }} is {{ $value | humanize1024 }}B behind {{ $labels.pg_instance }}"
          description: "Run: pgctl show {{ $labels.cluster }}"
          runbook: pgctl explain PgctlReplicationLag
      - alert: PgctlInactiveSlot
        expr: pgctl_instance_slot_retained_bytes > 1024 ^ 3 and pgctl_instance_slot_active == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Slot {{ $labels.slot }} of {{ $labels.pg_instance }} retains {{ $value | humanize1024 }}B of WAL"
          description: Restart its consumer, or drop the slot.
          runbook: pgctl explain PgctlInactiveSlot
      - alert: PgctlWraparoundNear
        expr: pgctl_instance_xids_left < 5e8 or pgctl_instance_multixacts_left < 5e8
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pg_instance }} has {{ $value | humanize }} IDs left until wraparound"
          description: End old transactions, drop stale slots and run VACUUM.
          runbook: pgctl explain PgctlWraparoundNear
      - alert: PgctlDiskAlmostFull
        expr: max by (host, mount) (pgctl_disk_low) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Disk {{ $labels.mount }} on {{ $labels.host }} has used 90% of its bytes or inodes"
          description: "Run: pgctl host show {{ $labels.host }}"
          runbook: pgctl explain PgctlDiskAlmostFull
      - alert: PgctlDiskFillingUp
        expr: predict_linear(pgctl_instance_filesystem_free_bytes[30m], 3 * 3600) < 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.partition }} disk of {{ $labels.pg_instance }} will be full within three hours"
          description: "Run: pgctl top {{ $labels.pg_instance }} --sort write"
          runbook: pgctl explain PgctlDiskFillingUp

  - name: pgctl-daemons
    rules:
      - alert: PgctlDaemonDown
        expr: up{job="pgctl"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The daemon at {{ $labels.instance }} cannot be scraped"
          description: "Run: pgctl host list"
          runbook: pgctl explain PgctlDaemonDown
      - alert: PgctlNoRaftLeader
        expr: max(pgctl_raft_is_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: There is no Raft leader, so no cluster can fail over
          description: "Run: pgctl system raft list"
          runbook: pgctl explain PgctlNoRaftLeader
      - alert: PgctlStateStale
        expr: pgctl_raft_state_age_seconds > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The daemon at {{ $labels.instance }} has lost contact with the Raft leader"
          description: "Run: pgctl host list"
          runbook: pgctl explain PgctlStateStale
      - alert: PgctlJobsQueued
        expr: pgctl_jobs{state="queued"} > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "Base backups or rewinds have been queued on {{ $labels.instance }} for two hours"
          description: "Run: pgctl status"
          runbook: pgctl explain PgctlJobsQueued
      - alert: PgctlCertificateExpiring
        expr: pgctl_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within two weeks"
          description: "Run: pgctl events"
          runbook: pgctl explain PgctlCertificateExpiring
      - alert: PgctlHistoryNotSaved
        expr: pgctl_history_saving == 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "The daemon at {{ $labels.instance }} keeps no pgview history"
          description: pgctl top shows the reason.
          runbook: pgctl explain PgctlHistoryNotSaved
