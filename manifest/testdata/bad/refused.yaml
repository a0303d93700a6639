apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: complete}
spec:
  numberOfInstances: 2
  postgresql: {version: "17"}
  clone: {cluster: other, s3_secret_access_key: hush-hush}
  standby: {s3_wal_path: 's3://bucket/spilo/shop'}
  tls: {caFile: ca.crt}
  streams: [{applicationId: x}]
  additionalVolumes: [{name: wal, mountPath: /wal}]
  usersWithSecretRotation: [a]
  usersWithInPlaceSecretRotation: [a]
  logicalBackupRetention: forever
  env:
    - {name: WAL_GS_BUCKET, value: hush-hush}
    - {name: CLONE_SCOPE, value: x}
    - {name: HARMLESS, value: x}
  useLoadBalancer: true
  replicaLoadBalancer: true
  enableMasterNodePort: true
  enableReplicaNodePort: true
  enableMasterPoolerNodePort: true
  enableReplicaPoolerNodePort: true
