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
