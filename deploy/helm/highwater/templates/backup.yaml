{{- if .Values.backup.enabled }}
{{- range $name, $schedule := .Values.backup.schedules }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "highwater.name" $ }}-backup-{{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
spec:
  schedule: {{ quote $schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 1800
      template:
        metadata: {{- include "highwater.jobPodMetadata" $ | nindent 10 }}
        spec:
          {{- include "highwater.pod" $ | nindent 10 }}
          automountServiceAccountToken: false
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "highwater.container" $ | nindent 14 }}
              args:
                - snapshot
                - save
                - /backup/{{ include "highwater.name" $ }}-{{ $name }}
                - --endpoints=https://{{ include "highwater.name" $ }}.{{ $.Release.Namespace }}.svc:8400
              env: {{- include "highwater.clientEnv" $ | nindent 16 }}
              resources: {{ toJson $.Values.resources }}
              volumeMounts:
                - {name: tls, mountPath: /tls, readOnly: true}
                - {name: backup, mountPath: /backup}
          volumes:
            {{- include "highwater.caVolume" $ | nindent 12 }}
            - name: backup
              persistentVolumeClaim:
                claimName: {{ required "backup.enabled requires backup.claimName" $.Values.backup.claimName | quote }}
{{- end }}
{{- end }}
