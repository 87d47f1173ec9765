# These tests span days, so they evaluate the rules less often than alerts_test.yml does.
rule_files: [alerts.yml]
evaluation_interval: 30m
tests:
  - name: a backup counts for a day, even if its node restarts or is replaced
    interval: 1h
    input_series:
      # The backups are taken at 24h, and the daily one again at 48h, from another node.
      - {series: 'highwater_last_backup_timestamp_seconds{job="never",instance="n1"}', values: "0x60"}
      - {series: 'highwater_last_backup_timestamp_seconds{job="once",instance="n1"}', values: "0x23 86400x36"}
      - {series: 'highwater_last_backup_timestamp_seconds{job="restarted",instance="n1"}', values: "0x23 86400 0x35"}
      - {series: 'highwater_last_backup_timestamp_seconds{job="daily",instance="n1"}', values: "0x23 86400 stale"}
      - {series: 'highwater_last_backup_timestamp_seconds{job="daily",instance="n2"}', values: "0x47 172800x12"}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HighwaterBackupMissing",alertstate="firing"})
        eval_time: 47h
        exp_samples:
          - {labels: '{job="never"}', value: 1}
      - expr: count by (job) (ALERTS{alertname="HighwaterBackupMissing",alertstate="firing"})
        eval_time: 51h
        exp_samples:
          - {labels: '{job="never"}', value: 1}
          - {labels: '{job="once"}', value: 1}
          - {labels: '{job="restarted"}', value: 1}
    alert_rule_test:
      - alertname: HighwaterBackupMissing
        eval_time: 47h
        exp_alerts:
          - exp_labels: {severity: warning, job: never}
            exp_annotations:
              summary: "never: no backup in the last day"
              description: A rebuild would lack the newer sequences. Take a backup, and repair or schedule the daily one.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/incidents.md#a-backup-is-missing
