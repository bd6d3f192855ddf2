# A complete Prometheus configuration. You can also copy its two sections into your own.
# Use one job for each cluster, and list all its members as targets.
rule_files:
  - alerts.yml # in the same directory as this file

scrape_configs:
  - job_name: raftkv
    scrape_interval: 15s
    # For nodes with TLS. With --tls-client-ca and no --open-health, add cert_file and key_file.
    # scheme: https
    # tls_config: {ca_file: ca.crt}
    # With authentication: a file with the token of a user who has the role monitor.
    # authorization: {credentials_file: prometheus.token}
    static_configs:
      - targets: ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003"]
