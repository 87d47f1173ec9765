{{- if .Values.scaleDownHook.enabled }}
{{- /*
These Jobs remove surplus members: before a change while their pods still run, and after it in case such a pod restarted
and rejoined in between. check.yaml decides whether an upgrade may proceed.

- A rollback uses the hooks that were stored with its target, so every revision needs them. They never refuse, because
  Helm leaves the release pending after a failed rollback hook.
- An upgrade needs them only if it lowers replicas.
- Tools that use helm template render every change as an install, and check.yaml sees no pods. The Job then does that
  check too. Helm itself never runs the upgrade hooks of an install.
*/}}
{{- $hooks := list "pre-rollback" "post-rollback" }}
{{- if or .Release.IsInstall (lt (int .Values.replicas) (include "highwater.currentReplicas" . | int)) }}
{{- $hooks = concat $hooks (list "pre-upgrade" "post-upgrade") }}
{{- end }}
{{- range $hook := $hooks }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "highwater.name" $ }}-{{ $hook }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec:
  backoffLimit: 3
  # A Job that outlived Helm's timeout could remove nodes long after the upgrade failed.
  activeDeadlineSeconds: 240
  template:
    metadata: {{- include "highwater.jobPodMetadata" $ | nindent 6 }}
    spec:
      {{- include "highwater.pod" $ | nindent 6 }}
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
        - name: prune
          {{- include "highwater.container" $ | nindent 10 }}
          args:
            - node
            - prune
            - --keep={{ include "highwater.eachNode" (list $ "ID") }}
            - --endpoints={{ include "highwater.eachNode" (list $ "https://ID.DOMAIN:8400") }}
          env: {{- include "highwater.clientEnv" $ | nindent 12 }}
            {{- if ne $hook "pre-upgrade" }}
            - {name: HIGHWATER_BEST_EFFORT, value: "true"}
            {{- else if $.Release.IsInstall }}
            - {name: HIGHWATER_CHECK_RESTART, value: upgrade}
            {{- end }}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes: {{- include "highwater.caVolume" $ | nindent 8 }}
{{- end }}
{{- end }}
