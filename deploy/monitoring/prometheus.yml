# Scrapes swarmd. Copy this file to /etc/prometheus/prometheus.yml on the host that runs Prometheus, with alerts.yml beside it.
# If Prometheus has a configuration already, add the job and the rule file to that one.
global:
  scrape_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # For each additional cluster, copy this job. Its name must begin with "swarmd", because the alerts look for that.
  - job_name: swarmd
    static_configs:
      # Every host of the cluster, with the port of its `metrics-addr`.
      - targets:
          - host1:7947
          - host2:7947
          - host3:7947
    relabel_configs:
      # Alerts and dashboard show the host without the port.
      - source_labels: [__address__]
        regex: (.+):\d+
        target_label: instance
