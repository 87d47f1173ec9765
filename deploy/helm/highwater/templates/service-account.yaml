{{- if include "highwater.callsKubernetes" . }}
# Workload identity needs no role: by default, every service account may read the cluster's issuer and signing keys.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "highwater.name" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
{{- end }}
