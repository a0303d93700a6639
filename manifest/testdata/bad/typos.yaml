apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  nam: shop
  name: shop
  lables: {}
spec:
  numberOfInstance: 3
  numberOfInstances: 3
  parameters:
    work_mem: 4MB
  synchronous_mode: true
  postgresql:
    verison: "15"
    version: "15.4"
    parameters:
      shared_bufers: 1GB
      fsync: off
      bad-name: 1
      empty:
      lines: "a\nb"
  patroni:
    ttl: 30
    initdb:
      enconding: UTF8
      waldir: C
      pgdata: /tmp
      data-checksums: false
      locale: ""
  pgctl:
    durabilty: {}
    durability:
      mode: quorun
    placement:
      racks: [a]
  volume:
    size: 10 GB
  users:
    shop_owner: [SUPER, logn, LOGIN, NOLOGIN]
  databases:
    shop: shop_owne
    other: nobody
  allowedSourceRanges:
    - 10.0.0.1
    - everywhere
    - 10.0.0.0/33
  an unknown field: 1
