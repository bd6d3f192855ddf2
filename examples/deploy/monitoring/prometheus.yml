# A whole configuration for Prometheus, or two parts for yours. One job is one cluster, with all its members.
rule_files:
  - alerts.yml # beside this file

scrape_configs:
  - job_name: raftkv
    scrape_interval: 15s
    static_configs:
      - targets: ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003"]
