# Alert rules for the metrics of pgctl. They expect the scrape job to be named pgctl; see docs/guides/monitoring.md.
# Only the Raft leader reports on whole clusters, so those rules drop the label of the scrape target.
# The annotation runbook is a command. Every daemon also serves that text, at https://HOST:7432/ui/help/ALERT.
groups:
  # These pass on every problem that pgctl status reports, with its code, severity and runbook.
  - name: pgctl-problems
    rules:
      - alert: PgctlClusterProblem
        expr: max by (cluster, team, code, severity) (pgctl_cluster_problems{severity="critical"}) > 0
        for: 1m
        annotations: &cluster
          summary: "Cluster {{ $labels.cluster }} has the problem {{ $labels.code }}"
          description: "Run: pgctl status {{ $labels.cluster }}"
          runbook: "pgctl explain {{ $labels.code }}"
      - alert: PgctlClusterProblem
        expr: max by (cluster, team, code, severity) (pgctl_cluster_problems{severity!="critical"}) > 0
        for: 5m
        annotations: *cluster
      - alert: PgctlInstallationProblem
        expr: max by (subject, code, severity) (pgctl_installation_problems) > 0
        for: 5m
        annotations:
          summary: "The installation has the problem {{ $labels.code }}{{ with $labels.subject }}: {{ . }}{{ end }}"
          description: "Run: pgctl status"
          runbook: "pgctl explain {{ $labels.code }}"

  # The others are about what pgctl cannot say itself: its own silence, trends, and limits that are yours to adjust.
  - name: pgctl-clusters
    rules:
      # An outage often changes its code, which would restart the wait of PgctlClusterProblem.
      - alert: PgctlClusterDown
        expr: max by (cluster, team) (pgctl_cluster_health{health="down"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} accepts no writes"
          description: "Run: pgctl status {{ $labels.cluster }}"
          runbook: pgctl explain PgctlClusterDown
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

  - name: pgctl-instances
    rules:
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
      # The rules about clusters depend on the leader. This one also fires if no host answers, or the token has expired.
      - alert: PgctlNoRaftLeader
        expr: absent(pgctl_raft_is_leader == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No Raft leader reports, so clusters may be down unnoticed and unable to fail over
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
      - alert: PgctlHistoryNotSaved
        expr: pgctl_history_saving == 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "The daemon at {{ $labels.instance }} keeps no pgview history"
          description: pgctl top shows the reason.
          runbook: pgctl explain PgctlHistoryNotSaved
