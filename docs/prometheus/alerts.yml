# Prometheus alert rules. Use one job per cluster, with a name that starts with "highwater".
# The name of a job for proxies starts with "fence-proxy" instead.
# Test with: promtool test rules *_test.yml
groups:
  - name: highwater
    rules:
      - alert: HighwaterNoLeader
        # An unreachable node counts as not ready.
        expr: max by (job) (highwater_ready or 0 * up{job=~"highwater.*"}) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no node is ready"
          description: Leases cannot be granted or renewed. Run `highwater status`, and start the missing nodes.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#no-leader
      - alert: HighwaterNodeNotReady
        expr: up{job=~"highwater.*"} == 0 or highwater_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: Its /readyz response gives the reason. Losing another node may stop the cluster.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-node-is-unhealthy
      - alert: HighwaterTooFewReady
        # Service discovery has no target for a pod that is Pending or deleted, so compare with the membership.
        expr: sum by (job) (highwater_ready) < max by (job) (highwater_members)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: only {{ $value }} of the members are ready and scraped"
          description: Run `highwater node list`. If all are healthy, Prometheus lacks a target.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#nodes-are-missing
      - alert: HighwaterLowTolerance
        # Nodes stay ready over their open connections, even if they could not open those that an election needs.
        # A node that is cut off reports 0, so take the best view. The delay outlasts a rolling restart.
        expr: max by (job) (highwater_failure_tolerance) < floor((max by (job) (highwater_members) - 1) / 2)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the failure tolerance is only {{ $value }}"
          description: Do not stop a node. `highwater health --cluster` names the cause, such as a firewall between nodes.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#the-failure-tolerance-is-low
      - alert: HighwaterEvenMembers
        # A member that was removed and never replaced leaves all the others ready.
        expr: max by (job) (highwater_members) and max by (job) (highwater_members) % 2 == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} members"
          description: An even number tolerates no more failures than one member fewer. Check for a pod that is Pending.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#nodes-are-missing
      - alert: HighwaterAbsent
        # The first part names a cluster that had targets in the last day. The second needs no history.
        expr: |
          count by (job) (count_over_time(up{job=~"highwater.*"}[1d])) unless count by (job) (up{job=~"highwater.*"})
            or on () absent(up{job=~"highwater.*"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ or $labels.job "highwater" }}: Prometheus has no node to scrape'
          description: All pods are Pending or gone, or service discovery is broken. No other alert can fire.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#nodes-are-missing
      - alert: HighwaterDiverged
        expr: highwater_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has diverged and stopped serving"
          description: Keep its data. Follow the runbook, which needs its last token before it is replaced.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#diverged-state
      - alert: HighwaterStatesDiffer
        # A node that a majority contradicts is quarantined within seconds, which ends the mismatch.
        expr: max by (job) (highwater_digest_mismatches) > 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: nodes disagree about the state"
          description: Without a majority nothing is granted. Keep all data, and start the missing nodes.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#diverged-state
      - alert: HighwaterRollbackUnprotected
        expr: max by (job) (highwater_rollback_unprotected) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: tokens can repeat if storage is restored from snapshots"
          description: The token floor cannot follow the clocks. `highwater node list` gives the reason.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#tokens-are-not-protected
      - alert: HighwaterRestartWouldFail
        expr: highwater_restart_would_fail == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} would not work after a restart"
          description: Repair the file that its log names before any restart.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-node-is-unhealthy
      - alert: HighwaterFormedUnrecorded
        expr: highwater_formed_unrecorded == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not recorded that the cluster has formed"
          description: If all volumes are lost, the pods form a second cluster, which repeats leases and sequence values.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/deploy.md#record-that-the-cluster-has-formed
      - alert: HighwaterPaused
        expr: highwater_paused == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is paused, and grants nothing"
          description: Finish the recovery before you resume it.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#nodes-are-paused
      - alert: HighwaterSequenceFrozen
        expr: max by (job) (highwater_frozen_sequences) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} sequences are frozen, and issue nothing"
          description: Restart each above the highest value in your own data. highwater status names them.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-sequence-is-frozen
      - alert: HighwaterElections
        expr: sum by (job) (increase(highwater_elections_won_total[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: frequent leader elections"
          description: Check for slow disks, packet loss and CPU starvation. Requests are delayed during elections.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#the-cluster-is-slow
      - alert: HighwaterSlowCommits
        expr: histogram_quantile(0.99, sum by (job, le) (rate(highwater_commit_duration_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: p99 commit latency is {{ $value | humanizeDuration }}"
          description: >-
            Check disk latency in highwater_raft_leader_dispatch_log_seconds
            and highwater_raft_rpc_append_entries_store_logs_seconds.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#the-cluster-is-slow
      - alert: HighwaterFailures
        # Readiness probes would dilute the share of the clients' requests that fail.
        expr: |
          sum by (job) (rate(
            highwater_http_requests_total{route!="/readyz",result=~"internal|no-leader|outcome-unknown"}[5m]))
            > 0.01 * sum by (job) (rate(highwater_http_requests_total{route!="/readyz"}[5m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanize }} failed requests per second"
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#requests-fail
      - alert: HighwaterLongQueue
        expr: max by (job) (highwater_longest_queue) > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} requests are waiting for one resource"
          description: Its holder may be stuck. The limit is 10,000 waiters per resource.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-lease-is-stuck
      - alert: HighwaterLimitNear
        expr: |
          label_replace(highwater_leases > 9e6, "limit", "leases", "", "")
            or label_replace(highwater_sessions > 9e4, "limit", "sessions", "", "")
            or label_replace(highwater_waiters > 9e4, "limit", "waiters", "", "")
            or label_replace(highwater_sequences > 9e4, "limit", "sequences", "", "")
            or label_replace(highwater_tokens_left < 1e14, "limit", "tokens", "", "")
            or label_replace(highwater_idempotency_keys - highwater_leases > 3.2e6, "limit", "idempotency_keys", "", "")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near the limit of {{ $labels.limit }}"
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-limit-is-reached
      - alert: HighwaterMemoryNear
        expr: max by (job) (highwater_state_bytes / (highwater_state_limit_bytes > 0)) > 0.75
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the state uses {{ $value | humanizePercentage }} of its memory"
          description: Refusals can start at 90%. See highwater_api_key_usage, or give every node more memory.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-limit-is-reached
      - alert: HighwaterQuotaNear
        expr: max by (job, api_key, kind) (highwater_api_key_usage / highwater_api_key_quota) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: API key {{ $labels.api_key }} is near its quota of {{ $labels.kind }}"
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-limit-is-reached
      - alert: HighwaterDiskSpace
        expr: highwater_disk_free_bytes < 2 * 1024^3
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize1024 }}B free in the data directory"
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#disk-problems
      - alert: HighwaterSlowDisk
        expr: highwater_disk_write_seconds >= 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a durable write takes {{ $value | humanizeDuration }}"
          description: Requests and elections wait for the disks of a majority.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#disk-problems
      - alert: HighwaterAuditLost
        expr: increase(highwater_audit_lost_lines_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping audit log lines"
          description: The node is still serving requests. Its log gives the cause.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#log-lines-are-dropped
      - alert: HighwaterLogLost
        expr: increase(highwater_log_lost_lines_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping log lines"
          description: The node is still serving requests. Check the program or disk that takes its stderr.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#log-lines-are-dropped
      - alert: HighwaterOverloaded
        # The other limits are routine, or have alerts of their own.
        expr: |
          sum by (job, instance, limit) (rate(highwater_limit_reached_total{
            limit=~"connections|long_requests|request_memory|event_streams|leader_queue"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps reaching its limit of {{ $labels.limit }}"
          description: Requests are delayed or refused. See docs/reference/limits.md.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-limit-is-reached
      - alert: HighwaterOldKeys
        expr: highwater_old_api_keys == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reload its auth file"
          description: Removed API keys are still accepted. The node's log gives the cause and the line.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#api-keys-are-refused
      - alert: HighwaterKeysDiffer
        # The delay leaves time to copy an auth file to every node, or for Kubernetes to update a mounted Secret.
        expr: count by (job) (count by (job, digest) (highwater_api_keys_info)) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the nodes' API keys differ"
          description: A revoked key may still work. `highwater status` names the nodes. Give them all the same auth file.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#api-keys-are-refused
      - alert: HighwaterIssuerUnreachable
        expr: time() - highwater_issuer_last_success_timestamp_seconds > 360
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot fetch the signing keys of {{ $labels.issuer }}"
          description: Tokens signed with a new key fail, and withdrawn keys are still accepted. The node's log gives the cause.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#api-keys-are-refused
      - alert: HighwaterCertificateEnds
        expr: highwater_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.port }} certificate expires in {{ $value | humanizeDuration }}"
          description: Replace the certificate files. The node reloads them automatically.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-certificate-has-expired
      - alert: HighwaterRefusedKeys
        expr: |
          sum by (job) (rate(highwater_http_requests_total{result=~"unauthenticated|forbidden"}[5m])
            or rate(highwater_batch_operations_total{result="forbidden"}[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanize }} unauthorized requests per second"
          description: The audit log names keys that lack a permission. The node's log shows sources of unknown keys.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#api-keys-are-refused
      - alert: HighwaterBackupMissing
        # For daily backups. A node reports 0 until its first backup after a start, so the range remembers earlier ones.
        expr: time() - max by (job) (max_over_time(highwater_last_backup_timestamp_seconds[25h])) > 25 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: no backup in the last day"
          description: A rebuild would lack the newer sequences. Take a backup, and repair or schedule the daily one.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-backup-is-missing
  - name: highwater-proxy
    rules:
      - alert: HighwaterProxyDown
        expr: up{job=~"fence-proxy.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the proxy is down"
          description: Nothing can be written through it. Its log says why it exited. Correct that, and start it.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-proxy-is-down
      - alert: HighwaterProxyCannotSave
        expr: highwater_proxy_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the proxy cannot save marks"
          description: Its disk is full or has failed. Free some space, but keep the state directory.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#marks-cannot-be-saved
      - alert: HighwaterProxyServiceUnreachable
        # The second part finds a job that runs rarely, and gives up before the first part would fire.
        expr: |
          increase(highwater_proxy_requests_total{result="backend_failed"}[2m]) > 0
            or (increase(highwater_proxy_requests_total{result="backend_failed"}[15m]) > 0
              unless ignoring (result) increase(highwater_proxy_requests_total{result="forwarded"}[15m]) > 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the proxy cannot reach its service"
          description: Requests get 502. Check the service and its certificate. The proxy's log has the error.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-service-is-unreachable
      - alert: HighwaterProxyServiceFailing
        # A store that denies every write still serves reads, so those do not count in its favour. The delay exceeds the
        # range, so that one failure on an idle proxy stays silent.
        expr: |
          (sum without (class) (increase(highwater_proxy_write_responses_total{class=~"5xx|denied|none"}[10m])) > 0
            or sum without (class) (increase(highwater_proxy_read_responses_total{class=~"5xx|denied|none"}[10m]))
                + highwater_proxy_overdue_requests > 0
              unless sum without (class) (increase(highwater_proxy_read_responses_total{class=~"[1-4]xx"}[10m])) > 0)
          unless sum without (class) (increase(highwater_proxy_write_responses_total{class=~"[1-4]xx"}[10m])) > 0
        for: 12m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the service fails every write through the proxy"
          description: It denies them, returns server errors or hangs. Check the service and the proxy's secret. The proxy's log says which.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-service-fails-every-write
      - alert: HighwaterProxyClusterUnreachable
        expr: |
          increase(highwater_proxy_confirmation_failures_total[2m]) > 0
            or (increase(highwater_proxy_confirmation_failures_total[15m]) > 0)
              >= increase(highwater_proxy_confirmations_total[15m])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the proxy cannot confirm tokens"
          description: Writes get 503. Run `highwater status`. If the cluster works, check the proxy's API key and CA.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-cluster-is-unreachable
      - alert: HighwaterProxyRejecting
        # The delay outlasts a takeover, with its quarantine and the old holder's retries.
        expr: increase(highwater_proxy_requests_total{result=~"rejected|draining|too_busy"}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the proxy keeps refusing requests ({{ $labels.result }})"
          description: A job has the wrong lease or none, or the proxy is blocked or full. Its log names the client and the reason.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#writes-keep-being-rejected
      - alert: HighwaterProxyCertificateEnds
        expr: highwater_proxy_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the proxy's certificate expires in {{ $value | humanizeDuration }}"
          description: Replace the certificate files. The proxy reloads them automatically.
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-certificate-expires
