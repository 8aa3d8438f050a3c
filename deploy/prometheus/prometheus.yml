# Scrapes a pgquorum cluster. List every node, witnesses too, with its pgquorum.http_port.
# The nodes label their metrics with `cluster` and `node`, so one job can serve several clusters.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - pgquorum-rules.yml

scrape_configs:
  - job_name: pgquorum
    # With pgquorum.http_ssl_cert_file:
    # scheme: https
    # tls_config: {ca_file: /etc/prometheus/pgquorum-ca.crt}
    static_configs:
      - targets: ["node1:8008", "node2:8008", "node3:8008"]
