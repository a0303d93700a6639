apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: shop}
spec:
  numberOfInstances: 1
  postgresql: {version: "15"}
  enableConnectionPooler: true
  users: {app: []}
  databases: {shop: app}
  pgctl:
    databases:
      shpo: {schemas: [pg_mine]}
      shop:
        extensions: [pgcrypto]
        settings: {fsync: "off", TimeZone: UTC, timezone: CET}
        access: {app: all, ap: read}
    roles:
      nobody: {connectionLimit: 0, memberOf: [pg_monitor]}
      app:
        memberOf: [pg_monitr, pg_maintain, pgctl, pooler]
        limit: 5
