# One server with the embedded store.
# No registry has the image: put it into yours, and name it in each line `image`.
# Create the Secret ombak-security first. It needs the four files that the ConfigMap names.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ombak
data:
  OMBAK_SECURITY_FILE: /etc/ombak/security/commands
  OMBAK_TLS_CERTIFICATE_FILE: /etc/ombak/security/server.pem
  OMBAK_TLS_KEY_FILE: /etc/ombak/security/server-key.pem
  OMBAK_METRICS_TOKEN_FILE: /etc/ombak/security/metrics-token
  OMBAK_HTTPS_LISTEN: 0.0.0.0:8443
  OMBAK_METRICS_LISTEN: 0.0.0.0:8099
  OMBAK_GRPC_ADVERTISED: ombak:5678
  # To archive all writes, and to restore them automatically if the volume is lost, uncomment these settings.
  # Put AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION in a Secret named ombak-archive.
  # OMBAK_ARCHIVE_URL: s3://my-bucket/ombak
  # OMBAK_ARCHIVE_RESTORE_IF_EMPTY: "true"
  # Every installation has the host name ombak-0, so give each one that uses this archive its own name.
  # OMBAK_ARCHIVE_SERVER_NAME: east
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
    - {name: grpc, port: 5678}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ombak
spec:
  # A second server would have data of its own. For several, see cassandra.yaml.
  replicas: 1
  serviceName: ombak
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
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: ombak
          image: ombak
          imagePullPolicy: IfNotPresent
          envFrom:
            - configMapRef: {name: ombak}
            - secretRef: {name: ombak-archive, optional: true}
          ports:
            - {name: pbc, containerPort: 8087}
            - {name: http, containerPort: 8098}
            - {name: https, containerPort: 8443}
            - {name: grpc, containerPort: 5678}
            - {name: metrics, containerPort: 8099}
          # The server answers nothing until it has read its log.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            # Six hours. This must exceed the duration of a restore, which starts over when the pod is restarted.
            failureThreshold: 21600
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
          # The store takes a quarter of the limit.
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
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
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
