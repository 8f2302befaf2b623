# The edges. They share a certificate that allows nothing but being an edge, and each has an id of its own.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: carillon-edge
spec:
  replicas: 2
  # The terminals of an edge that is replaced find a new one ready.
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: &labels {app.kubernetes.io/name: carillon, app.kubernetes.io/component: edge}
  template:
    metadata:
      labels: *labels
    spec:
      # It drains its terminals.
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
        - {topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: *labels}}
      containers:
        - name: carillon
          image: carillon
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: CARILLON_NODE__ROLES, value: edge}
            - {name: CARILLON_CLUSTER__ADVERTISE_LINK, value: "$(POD_IP):7401"}
            - {name: CARILLON_CLUSTER__ADVERTISE_API, value: "$(POD_IP):7400"}
            # Where terminals are sent: put the load balancer's public name here.
            - {name: CARILLON_CLUSTER__ADVERTISE_MQTT, value: "carillon-mqtt:8883"}
            - name: CARILLON_CLUSTER__SEEDS
              value: carillon-control-1.carillon-control:7401,carillon-control-2.carillon-control:7401,carillon-control-3.carillon-control:7401
            - name: CARILLON_CLUSTER__CONTROL_API
              value: carillon-control-1.carillon-control:7400,carillon-control-2.carillon-control:7400,carillon-control-3.carillon-control:7400
            - {name: CARILLON_MQTT__ADDRESS, value: ""}
            - {name: CARILLON_MQTT__TLS_ADDRESS, value: "0.0.0.0:8883"}
            - {name: CARILLON_TLS__CA, value: /etc/carillon/ca.crt}
            - {name: CARILLON_TLS__CERT, value: /etc/carillon/tls.crt}
            - {name: CARILLON_TLS__KEY, value: /etc/carillon/tls.key}
            - {name: CARILLON_TLS__WATCH, value: "true"}
          ports:
            - {name: mqtts, containerPort: 8883}
            - {name: api, containerPort: 7400}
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
          # Services learn a moment later that a pod ends, and send it terminals until then.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
          resources:
            requests: {cpu: 500m, memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: certificate, mountPath: /etc/carillon, readOnly: true}
      volumes:
        - {name: certificate, secret: {secretName: carillon-edges, defaultMode: 0440}}
---
apiVersion: v1
kind: Service
metadata:
  name: carillon-mqtt
spec:
  type: LoadBalancer
  # Edges see the terminals' addresses, by which they limit connections.
  externalTrafficPolicy: Local
  selector: {app.kubernetes.io/name: carillon, app.kubernetes.io/component: edge}
  ports:
    - {name: mqtts, port: 8883}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: carillon-edge
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/name: carillon, app.kubernetes.io/component: edge}
