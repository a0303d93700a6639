apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: shop}
spec:
  numberOfInstances: 2
  postgresql: {version: "17"}
  users: {pooler: []}
  connectionPooler:
    numberOfInstances: 0
    mode: statement
    schema: "a'b"
    user: pgctl_agent
    resources: {limits: {memory: 1Mi}}
  enableMasterLoadBalancer: true
  enableReplicaPoolerLoadBalancer: true
  pgctl:
    virtualIPs:
      primary: [10.0.0.100/24, 127.0.0.1, 10.0.0.100, 10.0.0.100]
      replica: [10.0.0.101]
      replicaPooler: [10.0.0.102]
