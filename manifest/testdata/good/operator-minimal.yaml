# The fields and values of the Postgres Operator's minimal example.
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: acid-minimal-cluster}
spec:
  teamId: acid
  volume: {size: 1Gi}
  numberOfInstances: 2
  users: {zalando: [superuser, createdb], foo_user: []}
  databases: {foo: zalando}
  preparedDatabases: {bar: {}}
  postgresql: {version: "17"}
