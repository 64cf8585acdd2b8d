# Each node exports only its own metrics, so scrape all of them.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [/etc/prometheus/warren.rules.yml]
scrape_configs:
  - job_name: warren
    static_configs:
      - targets: ["warren1:15692", "warren2:15692", "warren3:15692"]
  # The alerts about single queues need this job. It adds up to eight series for each queue.
  - job_name: warren-queues
    scrape_interval: 1m
    metrics_path: /metrics/detailed
    params:
      family: [queue_backlog_metrics, queue_coarse_metrics, queue_consumer_count]
    static_configs:
      - targets: ["warren1:15692", "warren2:15692", "warren3:15692"]
