apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "highwater.name" $ }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  annotations:
    # Tells the next upgrade whether it restarts the pods.
    checksum/pod-template: {{ include "highwater.nodePod" . | sha256sum | quote }}
spec:
  serviceName: {{ include "highwater.name" . }}-nodes
  replicas: {{ .Values.replicas }}
  # No node becomes ready alone, so they must start together.
  podManagementPolicy: Parallel
  # Stops a rollout at a pod that fails soon after its start.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "highwater.selector" . | nindent 6 }}
  template: {{- include "highwater.nodePod" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
