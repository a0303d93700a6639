# Valid for pgctl, but written in ways that the operator's CRD refuses or drops.
apiVersion: acid.zalan.do/v1
kind: Postgresql
metadata:
  name: shop
  namespace: prod
  labels: {tier: 1}
  annotations: {note: "two\nlines"}
spec:
  teamId: acme
  numberOfInstances: 3
  postgresql:
    version: 15
    parameters: {max_connections: 100, jit: off, random_page_cost: 1.10}
  users:
    owner:
    app: [createdb]
  databases: {shop: owner}
  preparedDatabases:
    plain:
    full: {defaultUsers: true, extensions: {pgcrypto: public}, schemas: {data: {defaultRoles: false}}}
  usersWithSecretRotation: [app]
  allowedSourceRanges: [10.0.0.0/8, 10.244.0.0/16]
  resources: {requests: {cpu: 1}, limits: {cpu: 1500m, memory: 1Gi}}
  enableReplicaConnectionPooler: true
  connectionPooler: {mode: session, numberOfInstances: 3}
  enableMasterLoadBalancer: true
  enableLogicalBackup: true
  logicalBackupSchedule: 30 2 * * *
  tls: {secretName: shop-tls}
  clone: {cluster: old, lsn: 0/1}
  patroni:
    initdb: {wal-segsize: 16}
    pg_hba: [hostssl all all 10.0.0.0/8 scram-sha-256]
    slots: {feed: {type: physical}}
  pgctl:
    durability: {acrossDataCenters: true}
    instances:
      shop-2: {replicateFrom: shop-1}
    backup: {repository: /mnt/backups, keep: 3}
