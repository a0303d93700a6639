# A metrics database in lease mode. Replication is asynchronous: commits do not wait for a standby,
# and a failover may lose the most recent ones.
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: metrics
spec:
  teamId: acme
  numberOfInstances: 2
  postgresql:
    parameters:
      max_wal_size: 2GB
  patroni:
    maximum_lag_on_failover: 33554432 # bytes; a standby further behind is not promoted
  users:
    metrics: []
  databases:
    metrics: metrics
  pgctl:
    durability:
      mode: lease # quorum is the default
    placement:
      dataCenters: [a, b] # use only hosts in these data centers
