apiVersion: v1
kind: ConfigMap
metadata: {name: x}
data: {}
---
- a list
---
just text
---
metadata: {name: x}
---
apiVersion: acid.zalan.do/v1
kind: postgres
---
apiVersion: acid.zalando/v1
kind: postgresql
