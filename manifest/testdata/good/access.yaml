# Who may come in: by network, or with the lines that Spilo writes itself.
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: networks}
spec:
  numberOfInstances: 2
  postgresql: {version: "17"}
  users: {postgres: [superuser]}
  databases: {app: postgres}
  allowedSourceRanges:
    - 10.20.0.0/16
    - 10.21.3.7/24
    - fd00:20::/64
    - 10.20.0.0/16
---
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: lines}
spec:
  numberOfInstances: 2
  postgresql: {version: "17"}
  patroni:
    pg_hba:
      - local   all             all                                   trust
      - hostssl all             +zalandos    127.0.0.1/32       pam
      - host    all             all                127.0.0.1/32       md5
      - local   replication     standby                    trust
      - hostssl replication     standby all                md5
      - hostnossl all           all                all                reject
      - hostssl all             +zalandos    all                pam
      - hostssl all             all                all                md5
      - host all /^app 10.0.0.0/8 ident
      - host all pgctl all reject
      - host all "all" 10.0.0.0/8 trust
      - "# a comment"
      - ""
