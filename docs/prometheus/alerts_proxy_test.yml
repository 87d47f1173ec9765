rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a Prometheus without proxies is silent
    interval: 1m
    input_series:
      - {series: 'up{job="highwater",instance="n1"}', values: "1x40"}
      - {series: 'highwater_ready{job="highwater",instance="n1"}', values: "1x40"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[40m])', eval_time: 40m, exp_samples: []}
  - name: a restart is silent
    interval: 1m
    input_series:
      - {series: 'up{job="highwater",instance="n1"}', values: "1x40"}
      - {series: 'highwater_ready{job="highwater",instance="n1"}', values: "1x40"}
      - {series: 'up{job="fence-proxy",instance="p"}', values: "1x9 0 0 1x28"}
      - {series: 'highwater_proxy_ready{job="fence-proxy",instance="p"}', values: "1x9 stale _ 1x28"}
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="p",result="forwarded"}', values: "500+10x9 stale _ 0+10x28"}
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="p",result="backend_failed"}', values: "7x9 stale _ 0x28"}
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="p",result="draining"}', values: "9x9 stale _ 3 6x27"}
      - {series: 'highwater_proxy_confirmations_total{job="fence-proxy",instance="p"}', values: "50+4x9 stale _ 1+4x28"}
      - {series: 'highwater_proxy_confirmation_failures_total{job="fence-proxy",instance="p"}', values: "2x9 stale _ 0x28"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[40m])', eval_time: 40m, exp_samples: []}
  - name: a takeover, a failover and Hadoop's challenges are silent
    interval: 1m
    input_series:
      - {series: 'up{job="highwater",instance="n1"}', values: "1x40"}
      - {series: 'highwater_ready{job="highwater",instance="n1"}', values: "1x40"}
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="p",result="forwarded"}', values: "0+10x12 120x27"}
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="p",result="backend_failed"}', values: "0x9 10x30"}
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="p",result="draining"}', values: "0x9 3 6 9x28"}
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="p",result="rejected"}', values: "0x11 100+100x4 500x23"}
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="p",result="challenged"}', values: "0+10x40"}
      - {series: 'highwater_proxy_confirmations_total{job="fence-proxy",instance="p"}', values: "0+4x40"}
      - {series: 'highwater_proxy_confirmation_failures_total{job="fence-proxy",instance="p"}', values: "0x9 2x30"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[40m])', eval_time: 40m, exp_samples: []}
  - name: a proxy is down
    interval: 1m
    input_series:
      - {series: 'up{job="fence-proxy",instance="p"}', values: "1 0x5"}
    alert_rule_test:
      - alertname: HighwaterProxyDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: fence-proxy, instance: p}
            exp_annotations:
              summary: "p: the proxy is down"
              description: Nothing can be written through it. Its log says why it exited. Correct that, and start it.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-proxy-is-down
  - name: the disk is full
    interval: 1m
    input_series:
      - {series: 'highwater_proxy_ready{job="fence-proxy",instance="p"}', values: "1 0x5"}
    alert_rule_test:
      - alertname: HighwaterProxyCannotSave
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: fence-proxy, instance: p}
            exp_annotations:
              summary: "p: the proxy cannot save marks"
              description: Its disk is full or has failed. Free some space, but keep the state directory.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#marks-cannot-be-saved
  - name: the service fails some requests of a busy proxy, and the only run of a rare job
    interval: 1m
    input_series:
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="busy",result="backend_failed"}', values: "0+5x10"}
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="busy",result="forwarded"}', values: "0+50x10"}
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="rare",result="backend_failed"}', values: "0 10x9"}
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="rare",result="forwarded"}', values: "40x10"}
    alert_rule_test:
      - alertname: HighwaterProxyServiceUnreachable
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, job: fence-proxy, instance: busy, result: backend_failed}
            exp_annotations:
              summary: "busy: the proxy cannot reach its service"
              description: Requests get 502. Check the service and its certificate. The proxy's log has the error.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-service-is-unreachable
          - exp_labels: {severity: critical, job: fence-proxy, instance: rare, result: backend_failed}
            exp_annotations:
              summary: "rare: the proxy cannot reach its service"
              description: Requests get 502. Check the service and its certificate. The proxy's log has the error.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-service-is-unreachable
  - name: the secret is wrong, or the service fails or hangs
    interval: 1m
    input_series:
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="secret",class="none"}', values: "0x30"}
      - {series: 'highwater_proxy_overdue_requests{job="fence-proxy",instance="secret"}', values: "0x30"}
      - {series: 'highwater_proxy_write_responses_total{job="fence-proxy",instance="secret",class="denied"}', values: "0+3x30"}
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="secret",class="2xx"}', values: "0+9x30"}
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="errors",class="none"}', values: "0x30"}
      - {series: 'highwater_proxy_overdue_requests{job="fence-proxy",instance="errors"}', values: "0x30"}
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="errors",class="5xx"}', values: "0+3x30"}
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="timeouts",class="none"}', values: "0+1x30"}
      - {series: 'highwater_proxy_overdue_requests{job="fence-proxy",instance="timeouts"}', values: "0x30"}
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="hangs",class="none"}', values: "0x30"}
      - {series: 'highwater_proxy_overdue_requests{job="fence-proxy",instance="hangs"}', values: "0 1x29"}
    alert_rule_test:
      - alertname: HighwaterProxyServiceFailing
        eval_time: 14m
        exp_alerts:
          - exp_labels: {severity: critical, job: fence-proxy, instance: secret}
            exp_annotations:
              summary: "secret: the service fails every write through the proxy"
              description: It denies them, returns server errors or hangs. Check the service and the proxy's secret. The proxy's log says which.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-service-fails-every-write
          - exp_labels: {severity: critical, job: fence-proxy, instance: errors}
            exp_annotations:
              summary: "errors: the service fails every write through the proxy"
              description: It denies them, returns server errors or hangs. Check the service and the proxy's secret. The proxy's log says which.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-service-fails-every-write
          - exp_labels: {severity: critical, job: fence-proxy, instance: timeouts}
            exp_annotations:
              summary: "timeouts: the service fails every write through the proxy"
              description: It denies them, returns server errors or hangs. Check the service and the proxy's secret. The proxy's log says which.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-service-fails-every-write
          - exp_labels: {severity: critical, job: fence-proxy, instance: hangs}
            exp_annotations:
              summary: "hangs: the service fails every write through the proxy"
              description: It denies them, returns server errors or hangs. Check the service and the proxy's secret. The proxy's log says which.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-service-fails-every-write
  - name: one job's errors, a single denial and a long poll are silent
    interval: 1m
    input_series:
      - {series: 'up{job="highwater",instance="n1"}', values: "1x40"}
      - {series: 'highwater_ready{job="highwater",instance="n1"}', values: "1x40"}
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="shared",class="none"}', values: "0x30"}
      - {series: 'highwater_proxy_overdue_requests{job="fence-proxy",instance="shared"}', values: "0x30"}
      - {series: 'highwater_proxy_write_responses_total{job="fence-proxy",instance="shared",class="denied"}', values: "0+3x30"}
      - {series: 'highwater_proxy_write_responses_total{job="fence-proxy",instance="shared",class="2xx"}', values: "0+1x30"}
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="shared",class="denied"}', values: "0+3x30"}
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="conditional",class="none"}', values: "0x30"}
      - {series: 'highwater_proxy_overdue_requests{job="fence-proxy",instance="conditional"}', values: "0x30"}
      - {series: 'highwater_proxy_write_responses_total{job="fence-proxy",instance="conditional",class="4xx"}', values: "0+3x30"}
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="idle",class="none"}', values: "0x30"}
      - {series: 'highwater_proxy_overdue_requests{job="fence-proxy",instance="idle"}', values: "0x30"}
      - {series: 'highwater_proxy_write_responses_total{job="fence-proxy",instance="idle",class="denied"}', values: "0x3 1x26"}
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="polling",class="none"}', values: "0x30"}
      - {series: 'highwater_proxy_overdue_requests{job="fence-proxy",instance="polling"}', values: "1x30"}
      - {series: 'highwater_proxy_read_responses_total{job="fence-proxy",instance="polling",class="2xx"}', values: "0+1x30"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m, exp_samples: []}
  - name: the cluster fails some reads of a busy proxy, and the only run of a rare job
    interval: 1m
    input_series:
      - {series: 'highwater_proxy_confirmation_failures_total{job="fence-proxy",instance="busy"}', values: "0+5x25"}
      - {series: 'highwater_proxy_confirmations_total{job="fence-proxy",instance="busy"}', values: "0+50x25"}
      - {series: 'highwater_proxy_confirmation_failures_total{job="fence-proxy",instance="rare"}', values: "0x15 10x9"}
      - {series: 'highwater_proxy_confirmations_total{job="fence-proxy",instance="rare"}', values: "40x15 50x9"}
    alert_rule_test:
      - alertname: HighwaterProxyClusterUnreachable
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: critical, job: fence-proxy, instance: busy}
            exp_annotations:
              summary: "busy: the proxy cannot confirm tokens"
              description: Writes get 503. Run `highwater status`. If the cluster works, check the proxy's API key and CA.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-cluster-is-unreachable
          - exp_labels: {severity: critical, job: fence-proxy, instance: rare}
            exp_annotations:
              summary: "rare: the proxy cannot confirm tokens"
              description: Writes get 503. Run `highwater status`. If the cluster works, check the proxy's API key and CA.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-cluster-is-unreachable
  - name: a job keeps writing without its lease
    interval: 1m
    input_series:
      - {series: 'highwater_proxy_requests_total{job="fence-proxy",instance="p",result="rejected"}', values: "0+1x20"}
    alert_rule_test:
      - alertname: HighwaterProxyRejecting
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, job: fence-proxy, instance: p, result: rejected}
            exp_annotations:
              summary: "p: the proxy keeps refusing requests (rejected)"
              description: A job has the wrong lease or none, or the proxy is blocked or full. Its log names the client and the reason.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#writes-keep-being-rejected
  - name: a certificate has 13 days left, and another 15
    interval: 1m
    input_series:
      - {series: 'highwater_proxy_certificate_expiry_timestamp_seconds{job="fence-proxy",instance="p"}', values: "1123200"}
      - {series: 'highwater_proxy_certificate_expiry_timestamp_seconds{job="fence-proxy",instance="later"}', values: "1296000"}
    alert_rule_test:
      - alertname: HighwaterProxyCertificateEnds
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: warning, job: fence-proxy, instance: p}
            exp_annotations:
              summary: "p: the proxy's certificate expires in 13d 0h 0m 0s"
              description: Replace the certificate files. The proxy reloads them automatically.
              runbook_url: https://github.com/highwater/highwater/blob/main/docs/operate/proxy.md#the-certificate-expires
