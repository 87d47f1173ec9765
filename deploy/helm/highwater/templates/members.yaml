# Whatever depends on replicas is here and not in the pod template, so that scaling restarts no pod.
# Listing every replica means that a new cluster forms only if all volumes are empty. See also formed.yaml.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "highwater.name" $ }}-members
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
data:
  HIGHWATER_INITIAL_CLUSTER: {{ include "highwater.eachNode" (list . "ID=ID.DOMAIN:8401") | quote }}
  HIGHWATER_JOIN: {{ include "highwater.eachNode" (list . "https://ID.DOMAIN:8400") | quote }}
