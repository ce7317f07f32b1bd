# Scrapes a Palisade cluster, and evaluates its alerts (docs/operate/monitoring.md). Put in your addresses.
# Give each cluster a job of its own, with a name that begins with "palisade": rules and dashboard tell clusters apart
# by it.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: palisade
    static_configs:
      # The administration port of each node: its own port plus 100.
      - targets: ["10.0.0.1:7500", "10.0.0.2:7500", "10.0.0.3:7500"]
    # For a secured cluster. The client needs the right `read`, and gets series for the jobs that it may read.
    # scheme: https
    # tls_config:
    #   ca_file: /etc/prometheus/palisade/ca.crt
    #   cert_file: /etc/prometheus/palisade/tls.crt
    #   key_file: /etc/prometheus/palisade/tls.key

  # Separate proxies and gates, for the alerts about their credentials. A gate's metrics are on its administration port.
  # - job_name: palisade-proxies
  #   static_configs:
  #     - targets: ["10.0.0.4:7700"]
