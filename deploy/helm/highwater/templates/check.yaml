{{- /*
Refuses an upgrade that could lose the quorum. It renders nothing.

This is not a hook, because Helm records a revision before it runs hooks. A refused revision would be the target of a
later helm rollback, or would make a broken one that target. A rendering error records nothing.
A ready pod is a healthy voter. Without access to a cluster, as in helm template, there are no pods and nothing fails.
*/}}
{{- if and .Values.scaleDownHook.enabled .Release.IsUpgrade }}
  {{- $name := include "highwater.name" . }}
  {{- $current := include "highwater.currentReplicas" . | int }}
  {{- $wanted := int .Values.replicas }}
  {{- $unready := list }}
  {{- /* Whether the controller, which starts at the highest ordinal, would restart a ready pod before an unready one. */}}
  {{- $readyFirst := false }}
  {{- range $i := until (min $current $wanted | int) }}
    {{- $pod := printf "%s-%d" $name $i }}
    {{- if not (include "highwater.isReady" (lookup "v1" "Pod" $.Release.Namespace $pod)) }}
      {{- $unready = append $unready $pod }}
    {{- else if $unready }}
      {{- $readyFirst = true }}
    {{- end }}
  {{- end }}

  {{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $changed := ne (dig "metadata" "annotations" "checksum/pod-template" "" $set) (include "highwater.nodePod" . | sha256sum) }}
  {{- $restarts := and $changed (ne (dig "spec" "updateStrategy" "type" "" $set) "OnDelete") }}
  {{- $spare := sub (sub $current (len $unready)) (add1 (div $current 2)) }}

  {{- $refused := "" }}
  {{- if and $unready (lt $wanted $current) }}
    {{- $refused = "lowering replicas" }}
  {{- else if and $restarts $readyFirst (lt $spare 1) }}
    {{- $refused = "restarting a pod" }}
  {{- end }}
  {{- with $refused }}
    {{- fail (printf "%s could lose the quorum; not ready: %s. Nothing was changed. Repair these pods first; see Upgrade in docs/deploy.md" . (join ", " $unready)) }}
  {{- end }}
{{- end }}
