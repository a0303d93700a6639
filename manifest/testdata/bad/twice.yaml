apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: shop}
spec: {numberOfInstances: 1, postgresql: {version: "15"}}
---
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: shop}
spec: {numberOfInstances: 2, postgresql: {version: "15"}}
