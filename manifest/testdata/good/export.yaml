---
# What `kubectl get -o yaml` gives, in the spelling of old manifests.
apiVersion: acid.zalan.do/v1
kind: Postgresql
metadata:
  annotations:
    kubectl.kubernetes.io/last-applied-configuration: |
      {"apiVersion":"acid.zalan.do/v1","kind":"postgresql"}
  creationTimestamp: "2024-03-05T10:11:12Z"
  generation: 7
  name: orders-db
  namespace: default
  resourceVersion: "48151623"
  uid: 0f0e1f5c-6d2d-4a0e-9d0c-2b8b1c1d3c11
spec:
  databases:
    orders: orders
  numberOfInstances: 2
  patroni:
    failsafe_mode: false
    synchronous_mode: false
    maximum_lag_on_failover: 1048576
  postgresql:
    version: "15"
  teamId: "4711"
  users:
    orders: []
  volume:
    size: 5Gi
status:
  PostgresClusterStatus: Running
---
---
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: stopped}
spec:
  numberOfInstances: 0
  postgresql: {version: 18}
...
