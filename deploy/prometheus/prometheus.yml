# What a Prometheus needs to watch Thermocline: one job for each cluster, whose name begins
# with "thermocline". Brokers must listen beyond loopback (http.listener: 0.0.0.0:9644).
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: thermocline
    static_configs:
      - targets: [b1.example:9644, b2.example:9644, b3.example:9644]
    # With certificates and users:
    # scheme: https
    # tls_config: {ca_file: /etc/prometheus/thermocline-ca.pem}
    # basic_auth: {username: prometheus, password_file: /etc/prometheus/thermocline-password}
