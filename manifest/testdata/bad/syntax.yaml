apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: a: b
	c: d
