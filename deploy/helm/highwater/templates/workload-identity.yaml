{{- $identity := .Values.workloadIdentity | default dict }}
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
