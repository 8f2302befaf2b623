# The control group: pods carillon-control-1 to -3 are the nodes 1 to 3.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: carillon-control
spec:
  serviceName: carillon-control
  replicas: 3
  ordinals: {start: 1}
  # None is ready before a majority runs.
  podManagementPolicy: Parallel
  selector:
    matchLabels: &labels {app.kubernetes.io/name: carillon, app.kubernetes.io/component: control}
  template:
    metadata:
      labels: *labels
    spec:
      terminationGracePeriodSeconds: 95
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        # Without Honor, a tainted node counts as an empty place, and the third pod on two workers stays Pending.
        - {topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor, labelSelector: {matchLabels: *labels}}
        - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: *labels}}
      containers:
        - name: carillon
          image: carillon
          env:
            - name: CARILLON_NODE__ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - {name: CARILLON_NODE__ROLES, value: control}
            # Names, because a pod's address changes whenever it is made anew.
            - {name: CARILLON_CLUSTER__ADVERTISE_LINK, value: "carillon-control-$(CARILLON_NODE__ID).carillon-control:7401"}
            - {name: CARILLON_CLUSTER__ADVERTISE_API, value: "carillon-control-$(CARILLON_NODE__ID).carillon-control:7400"}
            - name: CARILLON_CLUSTER__SEEDS
              value: carillon-control-1.carillon-control:7401,carillon-control-2.carillon-control:7401,carillon-control-3.carillon-control:7401
            - {name: CARILLON_TLS__CA, value: "/etc/carillon/$(CARILLON_NODE__ID)/ca.crt"}
            - {name: CARILLON_TLS__CERT, value: "/etc/carillon/$(CARILLON_NODE__ID)/tls.crt"}
            - {name: CARILLON_TLS__KEY, value: "/etc/carillon/$(CARILLON_NODE__ID)/tls.key"}
            - {name: CARILLON_TLS__WATCH, value: "true"}
            # For `kubectl exec`. Who gets into this pod can read the signing keys anyway.
            - {name: CARILLON_CA, value: /etc/carillon/operator/ca.crt}
            - {name: CARILLON_CERT, value: /etc/carillon/operator/tls.crt}
            - {name: CARILLON_KEY, value: /etc/carillon/operator/tls.key}
          ports:
            - {name: api, containerPort: 7400}
            - {name: link, containerPort: 7401, protocol: UDP}
            - {name: http, containerPort: 7480}
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 1
            failureThreshold: 120
          # A node without a leader is unready, and stays alive: a restart would bring none.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 3
          # Services learn a moment later that a pod ends, and send it calls until then.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
          resources:
            requests: {cpu: "1", memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/carillon}
            - {name: node-1, mountPath: /etc/carillon/1, readOnly: true}
            - {name: node-2, mountPath: /etc/carillon/2, readOnly: true}
            - {name: node-3, mountPath: /etc/carillon/3, readOnly: true}
            - {name: operator, mountPath: /etc/carillon/operator, readOnly: true}
      volumes:
        - {name: node-1, secret: {secretName: carillon-control-1, defaultMode: 0440}}
        - {name: node-2, secret: {secretName: carillon-control-2, defaultMode: 0440}}
        - {name: node-3, secret: {secretName: carillon-control-3, defaultMode: 0440}}
        - {name: operator, secret: {secretName: carillon-operator, defaultMode: 0440}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
# The pods' names. They must find each other before any is ready.
apiVersion: v1
kind: Service
metadata:
  name: carillon-control
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: carillon, app.kubernetes.io/component: control}
  ports:
    - {name: api, port: 7400}
    - {name: link, port: 7401, protocol: UDP}
    - {name: http, port: 7480}
---
# What back-ends call. Every node's certificate has this name.
apiVersion: v1
kind: Service
metadata:
  name: carillon
spec:
  selector: {app.kubernetes.io/name: carillon, app.kubernetes.io/component: control}
  ports:
    - {name: api, port: 7400}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: carillon-control
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: carillon, app.kubernetes.io/component: control}
