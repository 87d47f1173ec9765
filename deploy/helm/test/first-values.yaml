# The defaults of the first chart, v0.2.0. Helm keeps them in a release that is always upgraded with --reuse-values.
replicas: 3
image:
  repository: highwater
  tag: local
  pullPolicy: IfNotPresent
imagePullSecrets: []
fullnameOverride: ""
tls:
  secretName: ""
auth:
  secretName: ""
persistence:
  size: 10Gi
  storageClass: ""
resources:
  requests: {cpu: 500m, memory: 512Mi}
  limits: {memory: 2Gi}
removeDeadAfter: ""
minVoters: 3
scaleDownHook:
  enabled: true
podMonitor:
  enabled: false
  interval: 15s
  labels: {}
backup:
  enabled: false
  claimName: ""
  schedules:
    daily: "15 3 * * *"
    weekly: "45 3 * * 0"
topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
extraEnv: []
