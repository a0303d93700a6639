apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: prepared}
spec:
  numberOfInstances: 2
  postgresql: {version: "16", parameters: {wal_level: logical, max_replication_slots: 10}}
  preparedDatabases:
    shop: {defaultUser: true}
    shop_data: {schemas: {pg_temp: {}}, extensions: {pgcrypto: "a b"}}
    pg: {schemas: {data: {defaultRoles: false}}}
    postgres:
    a_database_with_a_name_that_is_fine_by_itself: {schemas: {history: {defaultUsers: true}}}
  patroni:
    slots:
      Upper: {}
      pgctl_abcdefgh: {}
      odd: {type: temporary}
      half: {type: logical, database: shop}
      mixed: {type: physical, plugin: pgoutput}
      lost: {database: nowhere, plugin: pgoutput}
      feed: {database: shop, plugin: pgoutput}
      a:
      b:
      c:
      d:
