# Tests of the packaged alert rules, for promtool test rules. Each value is one scrape, so four are a minute.
rule_files: [../../../../packaging/prometheus-rules.yaml]
evaluation_interval: 15s
tests:
  # A healthy installation, whose Raft leader changes after ten minutes. For 30 s there is none.
  - interval: 15s
    input_series:
      - {series: 'up{job="pgctl", instance="a"}', values: 1+0x80}
      - {series: 'up{job="pgctl", instance="b"}', values: 1+0x80}
      - {series: 'pgctl_raft_is_leader{instance="a"}', values: 1+0x39 0+0x40}
      - {series: 'pgctl_raft_is_leader{instance="b"}', values: 0+0x41 1+0x38}
      - {series: 'pgctl_cluster_health{instance="a", cluster="shop", health="healthy"}', values: 1+0x39 stale}
      - {series: 'pgctl_cluster_health{instance="a", cluster="shop", health="down"}', values: 0+0x39 stale}
      - {series: 'pgctl_cluster_health{instance="b", cluster="shop", health="healthy"}', values: _x42 1+0x38}
      - {series: 'pgctl_cluster_health{instance="b", cluster="shop", health="down"}', values: _x42 0+0x38}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m, exp_samples: []}

  # All hosts go down after five minutes. An expired token looks the same: the scrapes fail, and the series vanish.
  - interval: 15s
    input_series:
      - {series: 'up{job="pgctl", instance="a"}', values: 1+0x19 0+0x60}
      - {series: 'up{job="pgctl", instance="b"}', values: 1+0x19 0+0x60}
      - {series: 'pgctl_raft_is_leader{instance="a"}', values: 1+0x19 stale}
      - {series: 'pgctl_raft_is_leader{instance="b"}', values: 0+0x19 stale}
      - {series: 'pgctl_cluster_health{instance="a", cluster="shop", health="down"}', values: 0+0x19 stale}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m45s, exp_samples: []}
      - expr: &critical count by (alertname) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 6m30s
        exp_samples: &silence [{labels: '{alertname="PgctlNoRaftLeader"}', value: 1}]
      - {expr: *critical, eval_time: 20m, exp_samples: *silence}

  # No scrape has ever succeeded.
  - interval: 15s
    input_series:
      - {series: 'up{job="pgctl", instance="a"}', values: 0+0x8}
    promql_expr_test:
      - {expr: *critical, eval_time: 2m, exp_samples: *silence}

  # Problems that the rules have never heard of.
  - interval: 15s
    input_series:
      - {series: 'pgctl_raft_is_leader{instance="a"}', values: 1+0x40}
      - series: pgctl_cluster_problems{cluster="shop", team="acme", code="new-critical", severity="critical"}
        values: 1+0x40
      - series: pgctl_cluster_problems{cluster="shop", team="acme", code="new-warning", severity="warning"}
        values: 1+0x40
      - series: pgctl_cluster_problems{cluster="shop", team="acme", code="new-info", severity="info"}
        values: 1+0x40
      - series: pgctl_installation_problems{subject="db1", code="new-critical", severity="critical"}
        values: 1+0x40
      - series: pgctl_installation_problems{subject="db1", code="new-warning", severity="warning"}
        values: 1+0x40
      - series: pgctl_installation_problems{code="new-info", severity="info"}
        values: 1+0x40
    alert_rule_test:
      - alertname: PgctlClusterProblem
        eval_time: 1m30s
        exp_alerts:
          - exp_labels: {cluster: shop, team: acme, code: new-critical, severity: critical}
            exp_annotations:
              summary: Cluster shop has the problem new-critical
              description: "Run: pgctl status shop"
              runbook: pgctl explain new-critical
      - alertname: PgctlClusterProblem
        eval_time: 6m
        exp_alerts:
          - exp_labels: {cluster: shop, team: acme, code: new-critical, severity: critical}
            exp_annotations:
              summary: Cluster shop has the problem new-critical
              description: "Run: pgctl status shop"
              runbook: pgctl explain new-critical
          - exp_labels: {cluster: shop, team: acme, code: new-warning, severity: warning}
            exp_annotations:
              summary: Cluster shop has the problem new-warning
              description: "Run: pgctl status shop"
              runbook: pgctl explain new-warning
          - exp_labels: {cluster: shop, team: acme, code: new-info, severity: info}
            exp_annotations:
              summary: Cluster shop has the problem new-info
              description: "Run: pgctl status shop"
              runbook: pgctl explain new-info
      - alertname: PgctlInstallationProblem
        eval_time: 6m
        exp_alerts:
          - exp_labels: {subject: db1, code: new-critical, severity: critical}
            exp_annotations:
              summary: "The installation has the problem new-critical: db1"
              description: "Run: pgctl status"
              runbook: pgctl explain new-critical
          - exp_labels: {subject: db1, code: new-warning, severity: warning}
            exp_annotations:
              summary: "The installation has the problem new-warning: db1"
              description: "Run: pgctl status"
              runbook: pgctl explain new-warning
          - exp_labels: {code: new-info, severity: info}
            exp_annotations:
              summary: "The installation has the problem new-info"
              description: "Run: pgctl status"
              runbook: pgctl explain new-info
