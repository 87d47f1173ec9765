# Example scrape configuration, with one job per cluster. Any API key can read metrics:
#   highwater key new --name prometheus --right read:metrics
global:
  scrape_interval: 15s
  evaluation_interval: 15s # the default, 1m, delays an alert by up to two minutes
rule_files:
  - alerts.yml
scrape_configs:
  - job_name: highwater
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/highwater-ca.crt
    authorization:
      credentials_file: /etc/prometheus/highwater.key
    static_configs:
      - targets: ["10.0.0.1:8400", "10.0.0.2:8400", "10.0.0.3:8400"]
