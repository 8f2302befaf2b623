# Records that the cluster was bootstrapped. It outlives the Job and the control nodes' volumes: never delete it with them.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: carillon-bootstrap
  labels: {app.kubernetes.io/name: carillon, app.kubernetes.io/component: founder}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
