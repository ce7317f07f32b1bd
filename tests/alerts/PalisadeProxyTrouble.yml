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
  - name: is silent for a failover
    interval: 15s
    input_series:
      - series: 'palisade_proxy_ready{job="palisade", instance="n1"}'
        values: 1x7 0 1x30
    alert_rule_test:
      - {alertname: PalisadeProxyTrouble, eval_time: 3m, exp_alerts: []}
