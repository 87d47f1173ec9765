{{- $identity := .Values.workloadIdentity | default dict }}
{{- if $identity.enabled }}
---
# It needs no role: by default, every service account may read the cluster's issuer and signing keys.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "highwater.name" $ }}-nodes
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
{{- end }}
{{- with $identity.issuerCA }}
{{- if not (contains "-----BEGIN CERTIFICATE-----" .) }}
{{- fail "workloadIdentity.issuerCA must contain PEM certificates; to read them from a file, use --set-file" }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "highwater.name" $ }}-issuer-ca
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
data:
  ca.crt: {{ toJson . }}
{{- end }}
