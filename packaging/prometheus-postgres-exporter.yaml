# A scrape job for postgres_exporter beside pgctl. See docs/guides/monitoring.md.
#
# A standby's application_name is pgctl.INSTANCE.INCARNATION@EPOCH, and its slot is pgctl_INCARNATION. The epoch changes
# with each failover, and the incarnation with each new copy of the data. These rules keep one series per standby.
scrape_configs:
  - job_name: postgres
    static_configs:
      - targets: ["10.0.0.11:9187"]
    metric_relabel_configs:
      - source_labels: [application_name]
        regex: 'pgctl\..+\.[a-z0-9]{8}@[0-9]+'
        target_label: slot_name
        replacement: ""
      - source_labels: [application_name]
        regex: 'pgctl\.(.+)\.[a-z0-9]{8}@[0-9]+'
        target_label: application_name
