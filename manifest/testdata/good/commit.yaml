# Commits of the whole cluster that wait for less than a failover needs.
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: hasty}
spec:
  numberOfInstances: 3
  postgresql: {version: "17", parameters: {synchronous_commit: "Local"}}
