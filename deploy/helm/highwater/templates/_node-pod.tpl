{{/* The StatefulSet's pod template. */}}
{{- define "highwater.nodePod" -}}
{{- $identity := .Values.workloadIdentity | default dict -}}
{{- $annotations := deepCopy (.Values.podAnnotations | default dict) -}}
{{- with $identity.issuerCA -}}
{{- $_ := set $annotations "checksum/issuer-ca" (sha256sum .) -}}
{{- end -}}
metadata:
  labels: {{- include "highwater.selector" . | nindent 4 }}
  annotations: {{ include "highwater.strings" $annotations }}
spec:
  {{- include "highwater.pod" . | nindent 2 }}
  {{- if $identity.enabled }}
  serviceAccountName: {{ include "highwater.name" . }}-nodes
  {{- /* The API server fills in this old alias. Unless Helm owns it, it keeps the account in use after its deletion. */}}
  serviceAccount: {{ include "highwater.name" . }}-nodes
  {{- end }}
  automountServiceAccountToken: {{ $identity.enabled | default false }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  {{- with .Values.topologyKey }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: {{ quote . }}
          labelSelector:
            matchLabels: {{- include "highwater.selector" $ | nindent 14 }}
  {{- end }}
  containers:
    - name: highwater
      {{- include "highwater.container" . | nindent 6 }}
      args: [serve]
      envFrom:
        - configMapRef: {name: {{ include "highwater.name" . }}-members}
      env:
        - name: HIGHWATER_NODE_ID
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        {{- $host := printf "$(HIGHWATER_NODE_ID).%s" (include "highwater.domain" .) }}
        - {name: HIGHWATER_HTTP_ADDR, value: "0.0.0.0:8400"}
        - {name: HIGHWATER_HTTP_ADVERTISE, value: "{{ $host }}:8400"}
        - {name: HIGHWATER_CLUSTER_ADDR, value: "0.0.0.0:8401"}
        - {name: HIGHWATER_CLUSTER_ADVERTISE, value: "{{ $host }}:8401"}
        - {name: HIGHWATER_TLS_CERT, value: /tls/tls.crt}
        - {name: HIGHWATER_TLS_KEY, value: /tls/tls.key}
        - {name: HIGHWATER_CLUSTER_TLS_CERT, value: /tls/tls.crt}
        - {name: HIGHWATER_CLUSTER_TLS_KEY, value: /tls/tls.key}
        - {name: HIGHWATER_CLUSTER_TLS_CA, value: /tls/ca.crt}
        - {name: HIGHWATER_AUTH_FILE, value: /keys/keys}
        - {name: HIGHWATER_LOG_FORMAT, value: json}
        {{- with .Values.removeDeadAfter }}
        - {name: HIGHWATER_REMOVE_DEAD_AFTER, value: {{ quote . }}}
        - {name: HIGHWATER_MIN_VOTERS, value: {{ quote $.Values.minVoters }}}
        {{- end }}
        {{- if $identity.enabled }}
        - {name: HIGHWATER_KUBERNETES_API, value: "https://kubernetes.default.svc"}
        {{- end }}
        {{- if $identity.issuerCA }}
        - {name: HIGHWATER_ISSUER_CA, value: /issuer-ca/ca.crt}
        {{- end }}
        # For joining, and for commands run with kubectl exec.
        - {name: HIGHWATER_ENDPOINTS, value: "https://{{ $host }}:8400"}
        {{- include "highwater.clientEnv" . | nindent 8 }}
        {{- range .Values.extraEnv }}
        - {{ toJson . }}
        {{- end }}
      ports:
        - {name: api, containerPort: 8400}
        - {name: cluster, containerPort: 8401}
      # Loading a large state can take minutes.
      startupProbe:
        httpGet: {path: /livez, port: api, scheme: HTTPS}
        periodSeconds: 1
        failureThreshold: 300
      # A removed node fails this probe, and rejoins when restarted. The delay lets a scale-down delete it first.
      livenessProbe:
        httpGet: {path: /livez, port: api, scheme: HTTPS}
        periodSeconds: 10
        failureThreshold: 12
      readinessProbe:
        httpGet: {path: /readyz, port: api, scheme: HTTPS}
        periodSeconds: 2
        failureThreshold: 2
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: tmp, mountPath: /tmp}
        - {name: tls, mountPath: /tls, readOnly: true}
        - {name: keys, mountPath: /keys, readOnly: true}
        {{- if $identity.issuerCA }}
        - {name: issuer-ca, mountPath: /issuer-ca, readOnly: true}
        {{- end }}
  volumes:
    - name: tmp
      emptyDir: {}
    - name: tls
      secret: {secretName: {{ include "highwater.tlsSecret" . }}, defaultMode: 0440}
    - name: keys
      secret:
        secretName: {{ include "highwater.keysSecret" . }}
        defaultMode: 0440
        items: [{key: keys, path: keys}]
    {{- if $identity.issuerCA }}
    - name: issuer-ca
      configMap: {name: {{ include "highwater.name" . }}-issuer-ca}
    {{- end }}
{{- end }}
