{{- if .Values.scaleDownHook.enabled }}
{{- /*
These Jobs remove surplus members: before a change while their pods still run, and after it in case such a pod restarted
and rejoined in between. check.yaml decides whether an upgrade may proceed.

- A rollback uses the hooks that were stored with its target, so every revision needs them. They never refuse, because
  Helm leaves the release pending after a failed rollback hook.
- An upgrade needs them only if it lowers replicas.
- Tools that use helm template render every change as an install, and check.yaml sees no pods. The Job then does that
  check too, unless the list of members shows that nothing is installed yet.
- Helm itself, which sees the cluster, never runs the upgrade hooks of an install. It stores none, so that a comparison
  with helm template --is-upgrade finds no change.
*/}}
{{- $hooks := list "pre-rollback" "post-rollback" }}
{{- $templated := and .Release.IsInstall (not (lookup "v1" "ConfigMap" .Release.Namespace "")) }}
{{- if or $templated (and .Release.IsUpgrade (lt (int .Values.replicas) (include "highwater.currentReplicas" . | int))) }}
{{- $hooks = concat $hooks (list "pre-upgrade" "post-upgrade") }}
{{- end }}
{{- $small := dict "cpu" "100m" "memory" "128Mi" }}
{{- $resources := hasKey .Values "hookResources" | ternary .Values.hookResources (dict "requests" $small "limits" $small) }}
{{- range $hook := $hooks }}
{{- $checks := and $templated (eq $hook "pre-upgrade") }}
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
            {{- else if $checks }}
            - {name: HIGHWATER_CHECK_RESTART, value: upgrade}
            - {name: HIGHWATER_ONLY_IF_EXISTS, value: /members/HIGHWATER_JOIN}
            {{- end }}
          resources: {{ toJson $resources }}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- if $checks }}
            - {name: members, mountPath: /members, readOnly: true}
            {{- end }}
      volumes: {{- include "highwater.caVolume" $ | nindent 8 }}
        {{- if $checks }}
        - name: members
          configMap: {name: {{ include "highwater.name" $ }}-members, optional: true}
        {{- end }}
{{- end }}
{{- end }}
