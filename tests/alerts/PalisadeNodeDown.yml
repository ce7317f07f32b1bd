rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires when a node does not answer
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x11 0x11
    alert_rule_test:
      - alertname: PalisadeNodeDown
        eval_time: 4m30s
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, severity: critical}
            exp_annotations:
              summary: Prometheus cannot scrape n1.
              runbook: docs/on-call.md#a-node-is-down
  - name: fires when a node answers only now and then
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 0 0 0 1 0 0 0 1 0 0 0 1 0 0 0 1 0 0 0 1
    alert_rule_test:
      - alertname: PalisadeNodeDown
        eval_time: 4m45s
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, severity: critical}
            exp_annotations:
              summary: Prometheus cannot scrape n1.
              runbook: docs/on-call.md#a-node-is-down
  - name: is silent for a quick restart, and for other jobs
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x11 0 0 1x9
      - series: 'up{job="other", instance="n1"}'
        values: 0x23
    alert_rule_test:
      - {alertname: PalisadeNodeDown, eval_time: 3m30s, exp_alerts: []}
      - {alertname: PalisadeNodeDown, eval_time: 5m, exp_alerts: []}
  - name: is silent while a pod with a new address starts
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: _x8 0 0 1x30
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[10m])', eval_time: 10m, exp_samples: []}
