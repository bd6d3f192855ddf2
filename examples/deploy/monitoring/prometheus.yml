# A complete Prometheus configuration. You can also copy its two sections into your own.
# Use one job for each cluster, and list all its members as targets.
rule_files:
  - alerts.yml # in the same directory as this file

scrape_configs:
  - job_name: raftkv
    scrape_interval: 15s
    # For nodes with TLS. They need cert_file and key_file only with --tls-client-ca and no --open-health.
    # scheme: https
    # tls_config: {ca_file: ca.crt, cert_file: prometheus.crt, key_file: prometheus.key}
    static_configs:
      - targets: ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003"]
