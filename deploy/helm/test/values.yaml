# Enables every optional part of the chart.
imagePullSecrets: [{name: registry}]
persistence: {storageClass: fast}
removeDeadAfter: 1h
podMonitor: {enabled: true, labels: {release: prometheus}}
backup: {enabled: true, claimName: backups}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: critical
podAnnotations: {team: platform}
podLabels: {team: platform, tier: 1}
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
topologySpreadConstraints: [{topologyKey: rack, maxSkew: 1, whenUnsatisfiable: DoNotSchedule}]
extraEnv: [{name: HIGHWATER_RAFT_TIMEOUT, value: 1s}, {name: HIGHWATER_PAUSED, value: false}]
