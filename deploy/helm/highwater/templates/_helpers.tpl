{{/*
helm upgrade --reuse-values reads the values that Helm has stored, with the defaults of the chart that was first
installed. Any value that deploy/helm/test/first-values.yaml lacks can therefore be missing.
*/}}

{{/* The prefix of the objects' names. Its length limit leaves room for the CronJobs' suffixes. */}}
{{- define "highwater.name" -}}
{{- $name := .Values.fullnameOverride | default .Release.Name -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,33}[a-z0-9])?$" $name) -}}
{{- fail "the release name or fullnameOverride must be a DNS label of up to 35 characters that starts with a letter" -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{- define "highwater.domain" -}}
{{ include "highwater.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* A host name that the certificate's wildcard covers. Each pod's hosts file maps it to loopback, so it needs no DNS. */}}
{{- define "highwater.localName" -}}
local.{{ include "highwater.domain" . }}
{{- end }}

{{- define "highwater.tlsSecret" -}}
{{ .Values.tls.secretName | default (printf "%s-tls" (include "highwater.name" .)) | quote }}
{{- end }}

{{- define "highwater.keysSecret" -}}
{{ .Values.auth.secretName | default (printf "%s-keys" (include "highwater.name" .)) | quote }}
{{- end }}

{{/* Takes the root and a pattern. Lists the pattern for each replica, with ID and DOMAIN replaced. */}}
{{- define "highwater.eachNode" -}}
{{- $root := first . -}}
{{- $pattern := last . | replace "DOMAIN" (include "highwater.domain" $root) -}}
{{- range $i := until (int $root.Values.replicas) -}}
{{ if $i }},{{ end }}{{ $pattern | replace "ID" (printf "%s-%d" (include "highwater.name" $root) $i) }}
{{- end -}}
{{- end }}

{{- define "highwater.labels" -}}
app.kubernetes.io/name: highwater
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the nodes, but not the pods of Jobs. */}}
{{- define "highwater.selector" -}}
{{ include "highwater.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* Converts the values of labels or annotations to strings, because --set and YAML turn false and 8400 into other types. */}}
{{- define "highwater.strings" -}}
{{- $strings := dict -}}
{{- range $key, $value := . -}}
{{- if not (kindIs "invalid" $value) -}}
{{- $_ := set $strings $key (kindIs "string" $value | ternary $value (toJson $value)) -}}
{{- end -}}
{{- end -}}
{{- toJson $strings -}}
{{- end }}

{{/* The chart's labels override the user's, so that no Service selects a Job's pod. */}}
{{- define "highwater.jobPodMetadata" -}}
{{- $own := set (include "highwater.labels" . | fromYaml) "app.kubernetes.io/component" "job" -}}
labels: {{ include "highwater.strings" (merge $own (.Values.jobPodLabels | default dict)) }}
annotations: {{ include "highwater.strings" .Values.jobPodAnnotations }}
{{- end }}

{{/*
The number of nodes before this upgrade, or 0 without access to a cluster. The StatefulSet may have been deleted or
scaled with kubectl, so the list of members counts too.
*/}}
{{- define "highwater.currentReplicas" -}}
{{- $name := include "highwater.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $members := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-members" $name) -}}
{{- max (dig "spec" "replicas" 0 $set) (dig "data" "HIGHWATER_JOIN" "" $members | splitList "," | compact | len) -}}
{{- end }}

{{/* Takes a pod, or an empty map. The result is empty unless the pod is ready and is not being deleted. */}}
{{- define "highwater.isReady" -}}
{{- if not (dig "metadata" "deletionTimestamp" "" .) -}}
{{- range dig "status" "conditions" list . -}}
{{- if and (eq .type "Ready") (eq .status "True") }}true{{ end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* Takes the name of an image. The result is empty unless its tag names a release before v0.18.0. */}}
{{- define "highwater.isTooOld" -}}
{{- if regexMatch ":v?0\\.([1-9]|1[0-7])\\.0($|[-_@])" . }}true{{ end -}}
{{- end }}

{{/* Empty if recordFormed is off. */}}
{{- define "highwater.recordsFormed" -}}
{{- if ne (toString .Values.recordFormed) "false" }}true{{ end -}}
{{- end }}

{{/* Empty unless the nodes need a token for the API server. */}}
{{- define "highwater.callsKubernetes" -}}
{{- if or (include "highwater.recordsFormed" .) (.Values.workloadIdentity | default dict).enabled }}true{{ end -}}
{{- end }}

{{/* Fields that all pods share. */}}
{{- define "highwater.pod" -}}
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- if hasKey .Values "podSecurityContext" }}
{{- $context := dict }}
{{- range $field, $value := .Values.podSecurityContext }}
{{- /* Drop null fields. --reuse-values can keep one, which would look like a change of the pod template. */}}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $context $field $value }}{{ end }}
{{- end }}
securityContext: {{ toJson $context }}
{{- else }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}
{{- end }}

{{/* Fields that all containers share. */}}
{{- define "highwater.container" -}}
{{- $image := printf "%s:%s" .Values.image.repository .Values.image.tag -}}
{{- if include "highwater.isTooOld" $image -}}
{{- fail (printf "image.tag must name v0.18.0 or later, not %s. Use an older image with the chart of its own release. If the image is newer than its tag says, give it another tag" .Values.image.tag) -}}
{{- end -}}
image: {{ quote $image }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The environment of the commands in Jobs. */}}
{{- define "highwater.clientEnv" -}}
- {name: HIGHWATER_TLS_CA, value: /tls/ca.crt}
- name: HIGHWATER_API_KEY
  valueFrom:
    secretKeyRef: {name: {{ include "highwater.keysSecret" . }}, key: admin}
{{- end }}

{{- define "highwater.caVolume" -}}
- name: tls
  secret:
    secretName: {{ include "highwater.tlsSecret" . }}
    items: [{key: ca.crt, path: ca.crt}]
{{- end }}
