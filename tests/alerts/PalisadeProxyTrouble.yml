rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires for a proxy without a cluster
    interval: 15s
    input_series:
      - series: 'palisade_proxy_ready{job="palisade", instance="n1"}'
        values: 1x7 0x30
    alert_rule_test:
      - alertname: PalisadeProxyTrouble
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, reason: not_ready, severity: critical}
            exp_annotations:
              summary: "The proxy n1 cannot use the cluster. See the proxy's /readyz for the cause."
              runbook: docs/on-call.md#problems
  - name: fires for a proxy that keeps refusing certificates
    interval: 15s
    input_series:
      - series: 'palisade_proxy_certificates_refused_total{job="palisade", instance="n1"}'
        values: 0+2x40
    alert_rule_test:
      - alertname: PalisadeProxyTrouble
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, reason: credentials, severity: critical}
            exp_annotations:
              summary: "The proxy n1 keeps refusing client certificates."
              runbook: docs/on-call.md#problems
  - name: is silent for a failover
    interval: 15s
    input_series:
      - series: 'palisade_proxy_ready{job="palisade", instance="n1"}'
        values: 1x7 0 1x30
    alert_rule_test:
      - {alertname: PalisadeProxyTrouble, eval_time: 3m, exp_alerts: []}
  - name: is silent for one client's brief attempts
    interval: 15s
    input_series:
      - series: 'palisade_proxy_certificates_refused_total{job="palisade", instance="n1"}'
        values: 0x7 5 9x30
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[10m])', eval_time: 10m, exp_samples: []}
