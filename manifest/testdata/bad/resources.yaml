apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: shop}
spec:
  numberOfInstances: 1
  postgresql: {version: 15}
  resources:
    requests: {cpu: 0.0001}
    limits: {cpu: 2Gi, memory: 100m}
---
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: bank}
spec:
  numberOfInstances: 1
  postgresql: {version: 15}
  resources: {limits: {cpu: NaN, memory: 64Mi}, request: {}}
