# Bootstraps the cluster once. No other pod does, even with an empty disk, and neither does this Job if it is applied again.
apiVersion: batch/v1
kind: Job
metadata:
  name: carillon-bootstrap
spec:
  # Volumes and images may take long.
  backoffLimit: 100
  template:
    metadata:
      labels: {app.kubernetes.io/name: carillon, app.kubernetes.io/component: founder}
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: carillon
          image: founder
          # The token goes with the pod, and into no log: the operator's certificate issues others.
          args: [cluster, init, --once, /var/lib/bootstrap/done, --timeout, 2m, --token-out, /var/lib/carillon/admin.token]
          env:
            - name: CARILLON_API
              value: carillon-control-1.carillon-control:7400,carillon-control-2.carillon-control:7400,carillon-control-3.carillon-control:7400
            - {name: CARILLON_CA, value: /etc/carillon/ca.crt}
            - {name: CARILLON_CERT, value: /etc/carillon/tls.crt}
            - {name: CARILLON_KEY, value: /etc/carillon/tls.key}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: operator, mountPath: /etc/carillon, readOnly: true}
            - {name: token, mountPath: /var/lib/carillon}
            - {name: record, mountPath: /var/lib/bootstrap}
      volumes:
        - {name: operator, secret: {secretName: carillon-operator, defaultMode: 0440}}
        - {name: token, emptyDir: {medium: Memory}}
        - {name: record, persistentVolumeClaim: {claimName: carillon-bootstrap}}
