apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: shop}
spec:
  numberOfInstances: 1
  postgresql: {version: "17"}
  volume: {size: 10Gi}
  additionalVolumes:
    - {name: settings, mountPath: /settings, volumeSource: {configMap: {name: a}}}
    - {name: old, mountPath: /old, volumeSource: {persistentVolumeClaim: {claimName: b}}}
  pgctl:
    volume:
      autoGrow: {maximum: 5Gi, threshold: 99}
      wal: {size: much, autoGrow: {threshold: 50}}
