apiVersion: v1
kind: List
items:
- apiVersion: acid.zalan.do/v1
  kind: postgresql
  metadata: {name: first}
  spec: {numberOfInstances: 1, postgresql: {version: "15"}}
- apiVersion: v1
  kind: Service
- apiVersion: acid.zalan.do/v1
  kind: postgresql
  metadata: {name: first}
  spec: {numberOfInstances: 2, postgresql: {version: "18"}}
