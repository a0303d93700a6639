apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: shop}
spec:
  numberOfInstances: 2
  postgresql: {version: "17"}
  connectionPooler:
    numberOfInstances: 3
    dockerImage: pgbouncer
    resources: {limits: {memory: 100Mi}}
  enableMasterLoadBalancer: true
  enableMasterPoolerLoadBalancer: true
  enableReplicaPoolerLoadBalancer: true
  pgctl:
    virtualIPs: {primary: [10.0.0.100, "FD00:0::100"]}
