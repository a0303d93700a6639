apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: 42
  labels: [a]
  annotations: {a: [b]}
spec:
  teamId: [a]
  numberOfInstances: "3"
  postgresql: "15"
  patroni:
    pg_hba: local all all peer
    initdb: [encoding]
    synchronous_mode: "true"
    synchronous_node_count: 0
    maximum_lag_on_failover: 1.5
  volume:
    size: {}
  users:
    a: superuser
    b: [1]
    c: {}
  databases: [shop]
  allowedSourceRanges: 10.0.0.0/8
  env: {}
  pgctl:
    placement:
      dataCenters: a
      hostLabels: {ssd: []}
    durability:
      mode: true
      syncNodes: 2024-01-01
      strict: !ours yes
