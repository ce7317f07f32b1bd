rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires when a node stays unready
    interval: 15s
    input_series:
      - series: 'palisade_node_ready{job="palisade", instance="n1"}'
        values: 0x20
    alert_rule_test:
      - alertname: PalisadeNodeNotReady
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, severity: warning}
            exp_annotations:
              summary: Clients cannot use n1. See the node's /readyz for the cause.
              runbook: docs/on-call.md#a-node-is-down
  - name: fires when a node is ready only now and then, or misses scrapes
    interval: 15s
    input_series:
      - series: 'palisade_node_ready{job="palisade", instance="n1"}'
        values: 0 1 0 stale 0 1 0 stale 0 1 0 stale 0 1 0 stale 0 1 0 stale
    alert_rule_test:
      - alertname: PalisadeNodeNotReady
        eval_time: 4m45s
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, severity: warning}
            exp_annotations:
              summary: Clients cannot use n1. See the node's /readyz for the cause.
              runbook: docs/on-call.md#a-node-is-down
  - name: is silent while a node starts
    interval: 15s
    input_series:
      - series: 'palisade_node_ready{job="palisade", instance="n1"}'
        values: 0x3 1x16
    alert_rule_test:
      - {alertname: PalisadeNodeNotReady, eval_time: 1m30s, exp_alerts: []}
      - {alertname: PalisadeNodeNotReady, eval_time: 3m, exp_alerts: []}
