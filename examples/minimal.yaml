# Networks, a virtual IP, tuning and backups come from the installation; see docs/getting-started/production.md.
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: orders
spec:
  teamId: acme
  numberOfInstances: 3
  users: {app: []}
  databases: {orders: app}
