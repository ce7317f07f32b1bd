# Scrapes a Palisade cluster and evaluates its alerts (docs/operate/monitoring.md). Fill in your own addresses.
# Give each cluster its own job, with a name that begins with "palisade". The rules and the dashboard use the job
# name to tell clusters apart.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: palisade
    static_configs:
      # The admin port of each node, which is the node's port plus 100.
      - targets: ["10.0.0.1:7500", "10.0.0.2:7500", "10.0.0.3:7500"]
    # For a cluster with TLS. Prometheus needs the `read` permission, and gets series only for jobs it may read.
    # scheme: https
    # tls_config:
    #   ca_file: /etc/prometheus/palisade/ca.crt
    #   cert_file: /etc/prometheus/palisade/tls.crt
    #   key_file: /etc/prometheus/palisade/tls.key

  # Scrape standalone proxies and gates to get alerts about their credentials. A gate serves metrics on its admin port.
  # - job_name: palisade-proxies
  #   static_configs:
  #     - targets: ["10.0.0.4:7700"]
