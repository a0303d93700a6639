apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: ../../etc
  namespace: Not_A_Namespace
spec:
  teamId: "a b"
  numberOfInstances: 10
  postgresql: {version: 9.6}
  users:
    pgctl: []
    pgctl_agent: []
    pg_monitor: []
    PUBLIC: []
    "robert'); drop table x": []
    a123456789012345678901234567890123456789012345678901234567890123: []
    fine: []
  databases:
    template1: fine
    postgres: fine
    sameuser: fine
    my db: fine
    nobodys: ""
  pgctl:
    archive: {directory: /mnt/archive}
---
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: a1234567890123456789012345678901234567890123456789012345678
spec:
  numberOfInstances: -1
  postgresql: {version: 14}
---
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: dash-
spec:
  numberOfInstances: 0x3
  postgresql: {version: 1900}
  pgctl:
    durability: {mode: lease, syncNodes: 1, strict: true}
