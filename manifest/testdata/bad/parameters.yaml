apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: shop}
spec:
  numberOfInstances: 3
  postgresql:
    version: "15"
    parameters:
      shared_bufers: 1GB
      work_mem: 4MB
      fsync: off
