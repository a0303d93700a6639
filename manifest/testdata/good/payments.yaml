# A production cluster as the operator's users write it.
apiVersion: "acid.zalan.do/v1"
kind: postgresql
metadata:
  name: acid-payments
  namespace: payments
  labels:
    application: payments
    environment: production
    cost-center: "00421"
  annotations:
    delete-date: "2026-12-31"
    delete-clustername: acid-payments
spec:
  teamId: acid
  numberOfInstances: 3
  enableMasterLoadBalancer: false
  enableReplicaLoadBalancer: false
  enableConnectionPooler: false
  connectionPooler:
    numberOfInstances: 2
    mode: transaction
  allowedSourceRanges:
    - 10.20.0.0/16
  postgresql:
    version: "16"
    parameters:
      shared_buffers: "2GB"
      max_connections: 200
      log_statement: ddl
      log_checkpoints: on
      checkpoint_completion_target: 0.90
      random_page_cost: "1.1"
      pg_stat_statements.max: 5000
      search_path: '"$user", public'
      application_name: ""
  patroni:
    initdb:
      encoding: UTF8
      locale: en_US.UTF-8
      data-checksums: "true"
    pg_hba:
      - local all all peer
      - hostssl all +payments_team 10.20.0.0/16 pam   # people
      - hostssl payments payments_app,payments_ro 10.20.0.0 255.255.0.0 scram-sha-256
      - hostssl all all 0.0.0.0/0 scram-sha-256
      - host all all all reject
    ttl: 30
    loop_wait: &loop_wait 10
    retry_timeout: *loop_wait
    maximum_lag_on_failover: 33554432
    synchronous_mode: true
    synchronous_mode_strict: true
    synchronous_node_count: 1
  volume:
    size: 200Gi
    storageClass: gp3
    iops: 6000
    throughput: 250
  resources:
    requests: {cpu: 2, memory: 8Gi}
    limits: {cpu: 4, memory: 8Gi}
  users:
    payments_owner: [superuser, createdb]
    payments_app: []
    payments_ro:
    payments.reporting: [nologin, NOLOGIN]
  databases:
    payments: payments_owner
    maintenance: payments_owner
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions:
            - {key: pool, operator: In, values: [postgres]}
  tolerations:
    - {key: postgres, operator: Exists, effect: NoSchedule}
  podAnnotations:
    prometheus.io/scrape: "true"
  podPriorityClassName: database
  sidecars:
    - name: exporter
      image: quay.io/prometheuscommunity/postgres-exporter:v0.15.0
      env:
        - name: DATA_SOURCE_URI
          value: localhost:5432
  env:
    - name: LOG_SHIP_SCHEDULE
      value: "1 0 * * *"
  maintenanceWindows:
    - Sat:01:00-05:00
  enableLogicalBackup: false
  logicalBackupSchedule: "30 00 * * *"
  additionalVolumes: []
  tls: null
