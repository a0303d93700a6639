apiVersion: v1
kind: Namespace
metadata: {name: docks}
---
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: ledger}
spec:
  numberOfInstances: 1
  postgresql:
    version: "15"
    parameters:
      password_encryption: scram-sha-256
      ssl: on
      FSYNC: "true"
      archive_command: /bin/true
      max_connections: "12"
      max_wal_senders: 5
      log_directory: pg_log
      wal_keep_segments: 8
      wal_sender_timeout: 5min
      ssl_min_protocol_version: TLSv1.3
  patroni:
    initdb: {auth-host: md5}
  databases: {books: postgres}
---
apiVersion: acid.zalan.do/v1
kind: PostgresTeam
---
apiVersion: apps/v1
kind: Deployment
base: &base {replicas: 1}
spec: {<<: *base}
