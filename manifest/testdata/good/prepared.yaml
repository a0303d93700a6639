apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: book-shop}
spec:
  numberOfInstances: 2
  postgresql: {version: "17", parameters: {wal_level: logical}}
  users: {book_shop_reader: [login]}
  databases: {archive: book_shop_owner}
  preparedDatabases: {}
  patroni:
    slots:
      barman:
      feed: {database: book_shop, plugin: pgoutput}
