rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: a healthy cluster develops every fault
    interval: 15s
    input_series:
      - {series: 'highwater_ready{job="highwater",instance="n1"}', values: "1x20 0x60"}
      - {series: 'highwater_ready{job="highwater",instance="n2"}', values: "1x20 0x60"}
      - {series: 'up{job="highwater",instance="n3"}', values: "1x20 0x60"}
      # Failed probes must not fire HighwaterFailures.
      - {series: 'highwater_http_requests_total{job="probed",route="/readyz",result="no-leader"}', values: "0+9x80"}
      # A second cluster that goes down completely.
      - {series: 'up{job="highwater-b",instance="m1"}', values: "1x20 0x60"}
      - {series: 'highwater_ready{job="highwater-b",instance="m1"}', values: "1x20 stale"}
      - {series: 'highwater_elections_won_total{job="highwater",instance="n1"}', values: "0x20 0+1x60"}
      - {series: 'highwater_commit_duration_seconds_bucket{job="highwater",instance="n1",le="0.128"}', values: "0+100x20 2000+0x60"}
      - {series: 'highwater_commit_duration_seconds_bucket{job="highwater",instance="n1",le="0.256"}', values: "0+100x20 2000+0x60"}
      - {series: 'highwater_commit_duration_seconds_bucket{job="highwater",instance="n1",le="0.512"}', values: "0+100x80"}
      - {series: 'highwater_commit_duration_seconds_bucket{job="highwater",instance="n1",le="+Inf"}', values: "0+100x80"}
      - {series: 'highwater_http_requests_total{job="highwater",instance="n1",result="ok"}', values: "0+1000x80"}
      - {series: 'highwater_http_requests_total{job="highwater",instance="n1",result="no-leader"}', values: "0x20 0+100x60"}
      - {series: 'highwater_http_requests_total{job="highwater",instance="n1",result="forbidden"}', values: "0x20 0+100x60"}
      - {series: 'highwater_longest_queue{job="highwater",instance="n1"}', values: "7x20 2000x60"}
      - {series: 'highwater_tokens_left{job="highwater",instance="n1"}', values: "5e14x20 5e13x60"}
      - {series: 'highwater_disk_free_bytes{job="highwater",instance="n1"}', values: "5e10x20 1073741824x60"}
      - {series: 'highwater_disk_write_seconds{job="highwater",instance="n1"}', values: "0.002x20 0.08x60"}
      - {series: 'highwater_audit_lost_lines_total{job="highwater",instance="n1"}', values: "0x20 0+1x60"}
      - {series: 'highwater_log_lost_lines_total{job="highwater",instance="n1"}', values: "0x20 0+1x60"}
      - {series: 'highwater_state_bytes{job="highwater",instance="n1"}', values: "10x20 80x60"}
      - {series: 'highwater_state_limit_bytes{job="highwater",instance="n1"}', values: "0x19 100x61"}
      - {series: 'highwater_api_key_usage{job="highwater",api_key="a",kind="leases"}', values: "10x20 95x60"}
      - {series: 'highwater_api_key_quota{job="highwater",api_key="a",kind="leases"}', values: "100x81"}
      - {series: 'highwater_diverged{job="highwater",instance="n1"}', values: "0x20 1x60"}
      - {series: 'highwater_rollback_unprotected{job="highwater",instance="n1"}', values: "0x20 1x60"}
      - {series: 'highwater_paused{job="highwater",instance="n1"}', values: "0x20 1x60"}
      - {series: 'highwater_frozen_sequences{job="highwater",instance="n1"}', values: "0x20 2x60"}
      - {series: 'highwater_formed_unrecorded{job="highwater",instance="n1"}', values: "0x20 1x60"}
      - {series: 'highwater_restart_would_fail{job="highwater",instance="n1"}', values: "0x20 1x60"}
      - {series: 'highwater_digest_mismatches{job="highwater",instance="n2"}', values: "0x20 1x60"}
      - {series: 'highwater_old_api_keys{job="highwater",instance="n1"}', values: "0x20 1x60"}
      - {series: 'highwater_issuer_last_success_timestamp_seconds{job="highwater",instance="n1",issuer="https://a"}', values: "0x80"}
      - {series: 'highwater_certificate_expiry_timestamp_seconds{job="highwater",instance="n1",port="api"}', values: "1e7x20 864600x60"}
    promql_expr_test:
      # No alert fires in the first five minutes; then each of these does.
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m45s}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="HighwaterNoLeader"}', value: 2}
          - {labels: '{alertname="HighwaterNodeNotReady"}', value: 4}
          - {labels: '{alertname="HighwaterDiverged"}', value: 1}
          - {labels: '{alertname="HighwaterStatesDiffer"}', value: 1}
          - {labels: '{alertname="HighwaterRollbackUnprotected"}', value: 1}
          - {labels: '{alertname="HighwaterPaused"}', value: 1}
          - {labels: '{alertname="HighwaterSequenceFrozen"}', value: 1}
          - {labels: '{alertname="HighwaterRestartWouldFail"}', value: 1}
          - {labels: '{alertname="HighwaterFormedUnrecorded"}', value: 1}
          - {labels: '{alertname="HighwaterElections"}', value: 1}
          - {labels: '{alertname="HighwaterSlowCommits"}', value: 1}
          - {labels: '{alertname="HighwaterFailures"}', value: 1}
          - {labels: '{alertname="HighwaterLongQueue"}', value: 1}
          - {labels: '{alertname="HighwaterLimitNear"}', value: 1}
          - {labels: '{alertname="HighwaterMemoryNear"}', value: 1}
          - {labels: '{alertname="HighwaterQuotaNear"}', value: 1}
          - {labels: '{alertname="HighwaterDiskSpace"}', value: 1}
          - {labels: '{alertname="HighwaterSlowDisk"}', value: 1}
          - {labels: '{alertname="HighwaterAuditLost"}', value: 1}
          - {labels: '{alertname="HighwaterLogLost"}', value: 1}
          - {labels: '{alertname="HighwaterOldKeys"}', value: 1}
          - {labels: '{alertname="HighwaterIssuerUnreachable"}', value: 1}
          - {labels: '{alertname="HighwaterCertificateEnds"}', value: 1}
          - {labels: '{alertname="HighwaterRefusedKeys"}', value: 1}
    alert_rule_test:
      - alertname: HighwaterNoLeader
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: highwater}
            exp_annotations:
              summary: "highwater: no node is ready"
              description: Leases cannot be granted or renewed. Run `highwater status`, and start the missing nodes.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#no-leader
          - exp_labels: {severity: critical, job: highwater-b}
            exp_annotations:
              summary: "highwater-b: no node is ready"
              description: Leases cannot be granted or renewed. Run `highwater status`, and start the missing nodes.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#no-leader
      - alertname: HighwaterNodeNotReady
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1}
            exp_annotations:
              summary: "n1 is not ready"
              description: Its /readyz response gives the reason. Losing another node may stop the cluster.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-node-is-unhealthy
          - exp_labels: {severity: warning, job: highwater, instance: n2}
            exp_annotations:
              summary: "n2 is not ready"
              description: Its /readyz response gives the reason. Losing another node may stop the cluster.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-node-is-unhealthy
          - exp_labels: {severity: warning, job: highwater, instance: n3}
            exp_annotations:
              summary: "n3 is not ready"
              description: Its /readyz response gives the reason. Losing another node may stop the cluster.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-node-is-unhealthy
          - exp_labels: {severity: warning, job: highwater-b, instance: m1}
            exp_annotations:
              summary: "m1 is not ready"
              description: Its /readyz response gives the reason. Losing another node may stop the cluster.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-node-is-unhealthy
      - alertname: HighwaterDiverged
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: highwater, instance: n1}
            exp_annotations:
              summary: "n1 has diverged and stopped serving"
              description: Keep its data. Follow the runbook, which needs its last token before it is replaced.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#diverged-state
      - alertname: HighwaterStatesDiffer
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: highwater}
            exp_annotations:
              summary: "highwater: nodes disagree about the state"
              description: Without a majority nothing is granted. Keep all data, and start the missing nodes.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#diverged-state
      - alertname: HighwaterRollbackUnprotected
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater}
            exp_annotations:
              summary: "highwater: tokens can repeat if storage is restored from snapshots"
              description: The token floor cannot follow the clocks. `highwater node list` gives the reason.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#tokens-are-not-protected
      - alertname: HighwaterRestartWouldFail
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1}
            exp_annotations:
              summary: "n1 would not work after a restart"
              description: Repair the file that its log names before any restart.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-node-is-unhealthy
      - alertname: HighwaterFormedUnrecorded
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1}
            exp_annotations:
              summary: "n1 has not recorded that the cluster has formed"
              description: If all volumes are lost, the pods form a second cluster, which repeats leases and sequence values.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/deploy.md#record-that-the-cluster-has-formed
      - alertname: HighwaterPaused
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1}
            exp_annotations:
              summary: "n1 is paused, and grants nothing"
              description: Finish the recovery before you resume it.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#nodes-are-paused
      - alertname: HighwaterSequenceFrozen
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater}
            exp_annotations:
              summary: "highwater: 2 sequences are frozen, and issue nothing"
              description: Restart each above the highest value in your own data. highwater status names them.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-sequence-is-frozen
      - alertname: HighwaterElections
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater}
            exp_annotations:
              summary: "highwater: frequent leader elections"
              description: Check for slow disks, packet loss and CPU starvation. Requests are delayed during elections.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#the-cluster-is-slow
      - alertname: HighwaterSlowCommits
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater}
            exp_annotations:
              summary: "highwater: p99 commit latency is 509.4ms"
              description: >-
                Check disk latency in highwater_raft_leader_dispatch_log_seconds
                and highwater_raft_rpc_append_entries_store_logs_seconds.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#the-cluster-is-slow
      - alertname: HighwaterFailures
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater}
            exp_annotations:
              summary: "highwater: 6.667 failed requests per second"
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#requests-fail
      - alertname: HighwaterLongQueue
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater}
            exp_annotations:
              summary: "highwater: 2000 requests are waiting for one resource"
              description: Its holder may be stuck. The limit is 10,000 waiters per resource.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-lease-is-stuck
      - alertname: HighwaterLimitNear
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1, limit: tokens}
            exp_annotations:
              summary: "n1 is near the limit of tokens"
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-limit-is-reached
      - alertname: HighwaterMemoryNear
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater}
            exp_annotations:
              summary: "highwater: the state uses 80% of its memory"
              description: Refusals can start at 90%. See highwater_api_key_usage, or give every node more memory.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-limit-is-reached
      - alertname: HighwaterQuotaNear
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, api_key: a, kind: leases}
            exp_annotations:
              summary: "highwater: API key a is near its quota of leases"
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-limit-is-reached
      - alertname: HighwaterDiskSpace
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1}
            exp_annotations:
              summary: "n1: 1GiB free in the data directory"
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#disk-problems
      - alertname: HighwaterSlowDisk
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1}
            exp_annotations:
              summary: "n1: a durable write takes 80ms"
              description: Requests and elections wait for the disks of a majority.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#disk-problems
      - alertname: HighwaterAuditLost
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1}
            exp_annotations:
              summary: "n1 is dropping audit log lines"
              description: The node is still serving requests. Its log gives the cause.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#log-lines-are-dropped
      - alertname: HighwaterLogLost
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1}
            exp_annotations:
              summary: "n1 is dropping log lines"
              description: The node is still serving requests. Check the program or disk that takes its stderr.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#log-lines-are-dropped
      - alertname: HighwaterOldKeys
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1}
            exp_annotations:
              summary: "n1 cannot reload its auth file"
              description: Removed API keys are still accepted. The node's log gives the cause and the line.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#api-keys-are-refused
      - alertname: HighwaterIssuerUnreachable
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1, issuer: "https://a"}
            exp_annotations:
              summary: "n1 cannot fetch the signing keys of https://a"
              description: Tokens signed with a new key fail, and withdrawn keys are still accepted. The node's log gives the cause.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#api-keys-are-refused
      - alertname: HighwaterCertificateEnds
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater, instance: n1, port: api}
            exp_annotations:
              summary: "n1: api certificate expires in 9d 23h 55m 0s"
              description: Replace the certificate files. The node reloads them automatically.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-certificate-has-expired
      - alertname: HighwaterRefusedKeys
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater}
            exp_annotations:
              summary: "highwater: 6.667 unauthorized requests per second"
              description: The audit log names keys that lack a permission. The node's log shows sources of unknown keys.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#api-keys-are-refused

  - name: only a lasting overload raises an alert
    interval: 1m
    input_series:
      - {series: 'highwater_limit_reached_total{instance="n1",limit="connections"}', values: "0+5x20"}
      - {series: 'highwater_limit_reached_total{instance="n1",limit="request_memory"}', values: "0 500x19"}
      - {series: 'highwater_limit_reached_total{instance="n1",limit="idle_timeout"}', values: "0+5x20"}
    promql_expr_test:
      - expr: count by (limit) (ALERTS{alertname="HighwaterOverloaded",alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - {labels: '{limit="connections"}', value: 1}
    alert_rule_test:
      - alertname: HighwaterOverloaded
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, limit: connections}
            exp_annotations:
              summary: "n1 keeps reaching its limit of connections"
              description: Requests are delayed or refused. See docs/reference/limits.md.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-limit-is-reached

  - name: a pod stays Pending, so its target disappears
    interval: 15s
    input_series:
      - {series: 'up{job="highwater",instance="n1"}', values: "1x80"}
      - {series: 'highwater_members{job="highwater",instance="n1"}', values: "3x80"}
      - {series: 'highwater_ready{job="highwater",instance="n1"}', values: "1x80"}
      # A restart of 45 s is no reason for an alert.
      - {series: 'highwater_ready{job="highwater",instance="n2"}', values: "1x8 stale _x2 1x68"}
      - {series: 'highwater_ready{job="highwater",instance="n3"}', values: "1x20 stale"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[5m])', eval_time: 5m}
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="HighwaterTooFewReady",job="highwater"}', value: 1}
    alert_rule_test:
      - alertname: HighwaterTooFewReady
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater}
            exp_annotations:
              summary: "highwater: only 2 of the members are ready and scraped"
              description: Run `highwater node list`. If all are healthy, Prometheus lacks a target.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#nodes-are-missing

  - name: a removed member is not replaced
    interval: 1m
    input_series:
      - {series: 'up{job="highwater",instance="n1"}', values: "1x30"}
      - {series: 'highwater_members{job="highwater",instance="n1"}', values: "3x5 2x24"}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="HighwaterEvenMembers",alertstate="firing"}', eval_time: 15m}
      - expr: count by (alertname) (ALERTS{alertname="HighwaterEvenMembers",alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="HighwaterEvenMembers"}', value: 1}
    alert_rule_test:
      - alertname: HighwaterEvenMembers
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater}
            exp_annotations:
              summary: "highwater has 2 members"
              description: An even number tolerates no more failures than one member fewer. Check for a pod that is Pending.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#nodes-are-missing

  - name: all pods of one cluster disappear, and then those of the other
    interval: 15s
    input_series:
      - {series: 'up{job="highwater/a/locks",instance="n1"}', values: "1x20 stale"}
      - {series: 'up{job="highwater/b/locks",instance="n1"}', values: "1x40 stale"}
      - {series: 'highwater_ready{job="highwater/a/locks",instance="n1"}', values: "1x20 stale"}
      - {series: 'highwater_ready{job="highwater/b/locks",instance="n1"}', values: "1x40 stale"}
      - {series: 'up{job="other",instance="n1"}', values: "1x20 stale"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m}
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="HighwaterAbsent",job="highwater/a/locks"}', value: 1}
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="HighwaterAbsent",job="highwater/a/locks"}', value: 1}
          - {labels: '{alertname="HighwaterAbsent",job="highwater/b/locks"}', value: 1}

  - name: no pod was ever discovered
    interval: 15s
    input_series:
      - {series: 'up{job="other",instance="n1"}', values: "1x20"}
    alert_rule_test:
      - alertname: HighwaterAbsent
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "highwater: Prometheus has no node to scrape"
              description: All pods are Pending or gone, or service discovery is broken. No other alert can fire.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#nodes-are-missing

  - name: one cluster's node misses a new auth file, and another's gets it three minutes late
    interval: 1m
    input_series:
      - {series: 'highwater_api_keys_info{job="highwater",instance="n1",digest="new"}', values: "1x10"}
      - {series: 'highwater_api_keys_info{job="highwater",instance="n2",digest="old"}', values: "1x10"}
      - {series: 'highwater_api_keys_info{job="highwater-b",instance="m1",digest="b-new"}', values: "1x10"}
      - {series: 'highwater_api_keys_info{job="highwater-b",instance="m2",digest="b-old"}', values: "1x2 stale"}
      - {series: 'highwater_api_keys_info{job="highwater-b",instance="m2",digest="b-new"}', values: "_x3 1x7"}
    alert_rule_test:
      - {alertname: HighwaterKeysDiffer, eval_time: 2m45s}
      - alertname: HighwaterKeysDiffer
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: highwater}
            exp_annotations:
              summary: "highwater: the nodes' API keys differ"
              description: A revoked key may still work. `highwater status` names the nodes. Give them all the same auth file.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#api-keys-are-refused

  - name: a firewall drops new connections in a cluster of three, and to one node of five
    interval: 1m
    input_series:
      - {series: 'highwater_members{job="three",instance="n1"}', values: "3x10"}
      - {series: 'highwater_failure_tolerance{job="three",instance="n1"}', values: "1 0x9"}
      - {series: 'highwater_members{job="five",instance="n1"}', values: "5x10"}
      - {series: 'highwater_failure_tolerance{job="five",instance="n1"}', values: "2 1x9"}
      - {series: 'highwater_failure_tolerance{job="five",instance="n2"}', values: "2 0x9"}
    alert_rule_test:
      - {alertname: HighwaterLowTolerance, eval_time: 5m45s}
      - alertname: HighwaterLowTolerance
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: three}
            exp_annotations:
              summary: "three: the failure tolerance is only 0"
              description: Do not stop a node. `highwater health --cluster` names the cause, such as a firewall between nodes.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#the-failure-tolerance-is-low
          - exp_labels: {severity: warning, job: five}
            exp_annotations:
              summary: "five: the failure tolerance is only 1"
              description: Do not stop a node. `highwater health --cluster` names the cause, such as a firewall between nodes.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#the-failure-tolerance-is-low

  - name: a single node, a fourth member and a rolling restart of four minutes have enough tolerance
    interval: 1m
    input_series:
      - {series: 'highwater_members{job="one",instance="n1"}', values: "1x10"}
      - {series: 'highwater_failure_tolerance{job="one",instance="n1"}', values: "0x10"}
      - {series: 'highwater_members{job="four",instance="n1"}', values: "4x10"}
      - {series: 'highwater_failure_tolerance{job="four",instance="n1"}', values: "1x10"}
      - {series: 'highwater_members{job="rolling",instance="n1"}', values: "3x10"}
      - {series: 'highwater_failure_tolerance{job="rolling",instance="n1"}', values: "1 stale 0 0 0 1x5"}
      - {series: 'highwater_failure_tolerance{job="rolling",instance="n2"}', values: "1 0 0 stale 0 1x5"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname="HighwaterLowTolerance",alertstate="firing"}[10m])', eval_time: 10m}
