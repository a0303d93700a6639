# A three-instance cluster that survives the loss of one host or data center without losing
# an acknowledged commit. Try it: pgctl apply -f examples/shop.yaml
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: shop
spec:
  teamId: acme
  numberOfInstances: 3 # a primary and two standbys, on separate hosts
  postgresql:
    # version: "17" # the major version; by default the one that the hosts have
    parameters:
      work_mem: 8MB
      log_min_duration_statement: 500ms
  users:
    shop_owner: [] # a login role; `pgctl role password shop shop_owner` shows its password
  databases:
    shop: shop_owner # database: owner
  volume:
    size: 1Gi # informational; the size is not enforced
