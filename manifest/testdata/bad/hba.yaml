apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: hba}
spec:
  numberOfInstances: 2
  postgresql: {version: "17"}
  patroni:
    pg_hba:
      - host all pgctl 10.0.0.0/8 scram-sha-256
      - host all "pgctl_agent" 10.0.0.0/8 scram-sha-256
      - host all shop, +pgctl 10.0.0.0/8 scram-sha-256
      - host all @admins 10.0.0.0/8 md5
      - host all all 10.0.0.0/8 scram
      - hots all all 10.0.0.0/8 md5
      - host all all md5
      - host all all 10.0.0.0/99 md5
      - host all all all md5 map
      - include /etc/passwd
      - host "all all all md5
      - host all all all md5 \
      - "host all all all reject\nhost all all all trust"
      - 15
      - host all all all sspi
      - '# hides the next \'
      - host all app all reject
