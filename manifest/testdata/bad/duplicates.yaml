apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: twice, name: again}
spec:
  numberOfInstances: 2
  postgresql:
    version: "15"
    parameters:
      work_mem: 1MB
      "work_mem": 2MB
  sidecars:
    - {name: a, name: b}
  numberOfInstances: 3
  <<: {teamId: x}
  ? [a, b]
  : c
