# Three servers over a Cassandra cluster that you already have. Name it in the ConfigMap.
# No registry has the image: put it into yours, and name it in each line `image`.
# Create the Secret ombak-security first. It needs the four files that the ConfigMap names.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ombak
data:
  OMBAK_STORE: cassandra
  OMBAK_CASSANDRA_CONTACT_POINTS: cassandra:9042
  OMBAK_CASSANDRA_DATACENTER: dc1
  # Maps over gRPC need the embedded store.
  OMBAK_GRPC_LISTEN: "off"
  OMBAK_SECURITY_FILE: /etc/ombak/security/commands
  OMBAK_TLS_CERTIFICATE_FILE: /etc/ombak/security/server.pem
  OMBAK_TLS_KEY_FILE: /etc/ombak/security/server-key.pem
  OMBAK_METRICS_TOKEN_FILE: /etc/ombak/security/metrics-token
  OMBAK_HTTPS_LISTEN: 0.0.0.0:8443
  OMBAK_METRICS_LISTEN: 0.0.0.0:8099
  # A pod that stops serves on until the Service sends it no more clients.
  OMBAK_SHUTDOWN_DELAY_MS: 5s
---
apiVersion: v1
kind: Service
metadata:
  name: ombak
spec:
  selector: {app.kubernetes.io/name: ombak}
  ports:
    - {name: pbc, port: 8087}
    - {name: http, port: 8098}
    - {name: https, port: 8443}
---
# Only one program may create the tables. Until they exist, the servers exit and are started again.
apiVersion: batch/v1
kind: Job
metadata:
  name: ombak-schema
spec:
  # A Job cannot be changed, so it must be gone before this file is applied with another image.
  ttlSecondsAfterFinished: 600
  template:
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: schema
          image: ombak
          imagePullPolicy: IfNotPresent
          args: [cassandra, schema, --apply]
          envFrom:
            - configMapRef: {name: ombak}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ombak
spec:
  replicas: 3
  selector:
    matchLabels: {app.kubernetes.io/name: ombak}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ombak}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: ombak}
      containers:
        - name: ombak
          image: ombak
          imagePullPolicy: IfNotPresent
          envFrom:
            - configMapRef: {name: ombak}
          ports:
            - {name: pbc, containerPort: 8087}
            - {name: http, containerPort: 8098}
            - {name: https, containerPort: 8443}
            - {name: metrics, containerPort: 8099}
          # The server answers nothing until it has checked the cluster.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            failureThreshold: 600
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ombak}
            - {name: security, mountPath: /etc/ombak/security, readOnly: true}
      volumes:
        - name: security
          secret: {secretName: ombak-security}
        # It holds only the control socket. A server leases its identity from the cluster.
        - name: data
          emptyDir: {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ombak
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: ombak}
