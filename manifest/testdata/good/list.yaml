apiVersion: v1
items:
- apiVersion: acid.zalan.do/v1
  kind: postgresql
  metadata: {name: first}
  spec: {numberOfInstances: 1, postgresql: {version: "15"}}
- apiVersion: acid.zalan.do/v1
  kind: postgresql
  metadata: {name: second}
  spec: {numberOfInstances: 2, postgresql: {version: "18"}}
kind: List
metadata:
  resourceVersion: ""
