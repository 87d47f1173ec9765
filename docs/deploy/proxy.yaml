# highwater fence proxy in front of an S3 store. Jobs reach it at http://fence-proxy:8080.
#
# Replace the image, the store's URL and the rule. docs/operate/proxy.md creates the Secret, and has the procedures.
apiVersion: v1
kind: Service
metadata:
  name: fence-proxy
  labels: {app.kubernetes.io/name: fence-proxy}
spec:
  # Route to the pod even if it is not ready: no other pod could take over, and a proxy that cannot save marks still
  # serves reads and metrics.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: fence-proxy}
  ports:
    - {name: http, port: 8080, targetPort: http}
---
# A StatefulSet starts a pod only when the previous one is gone. After an eviction, a Deployment would not wait.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fence-proxy
  labels: {app.kubernetes.io/name: fence-proxy}
spec:
  serviceName: fence-proxy
  # Never more than 1: proxies share neither their marks nor their requests in flight.
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: fence-proxy}
  template:
    metadata:
      labels: {app.kubernetes.io/name: fence-proxy}
    spec:
      # Service links would add variables that start with HIGHWATER_.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # Must exceed --drain-timeout.
      terminationGracePeriodSeconds: 90
      # On OpenShift, remove runAsUser, runAsGroup and fsGroup.
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: proxy
          image: highwater:local
          args:
            - fence
            - proxy
            - https://store:9000
            - --s3
            - --rule=* /exports/{job}/{key...} => exports/{job}
            - --authority=https://highwater:8400
            - --authority-ca=/secret/ca.crt
            - --listen=:8080
            # A subdirectory, because the proxy refuses one that everyone can write to, as the root of some volumes is.
            - --state-dir=/data/marks
            - --log-format=json
          env:
            - {name: HIGHWATER_API_KEY_FILE, value: /secret/api-key}
            - name: HIGHWATER_BACKEND_HEADER
              valueFrom: {secretKeyRef: {name: fence-proxy, key: backend-header}}
            # If a private CA issued the store's certificate, add its file to the Secret:
            # - {name: SSL_CERT_FILE, value: /secret/store-ca.crt}
          ports:
            - {name: http, containerPort: 8080}
          # With --tls-cert, add scheme: HTTPS to both probes.
          readinessProbe:
            httpGet: {path: /.highwater/fence/ready, port: http}
            periodSeconds: 2
          # Not the readiness path, which fails on a full disk, where a restart would not help.
          livenessProbe:
            httpGet: {path: /.highwater/fence/metrics, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          resources:
            requests: {cpu: 250m, memory: 128Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: fence-proxy, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
