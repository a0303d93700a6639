# One file for the operator and for pgctl: ours wins where both speak.
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: both
spec:
  teamId: t
  numberOfInstances: 2
  postgresql:
    version: "15"
  patroni:
    synchronous_mode: false
    synchronous_mode_strict: true
    synchronous_node_count: 3
    pg_hba: []
  pgctl:
    durability:
      mode: quorum
      strict: false
---
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: relaxed
spec:
  numberOfInstances: 3
  postgresql:
    version: "15"
  patroni:
    synchronous_mode: true
    synchronous_node_count: 2
  pgctl:
    durability:
      mode: lease
      strict: false
