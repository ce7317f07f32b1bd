rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires when a slow disk keeps dropping grants
    interval: 1m
    input_series:
      - {series: 'palisade_history_dropped_total{job="palisade", instance="1", core="0"}', values: 0+3x10}
    alert_rule_test:
      - alertname: PalisadeHistoryStopped
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: palisade, instance: "1", reason: history, severity: warning}
            exp_annotations:
              summary: "The disk of 1 is too slow to record who holds locks."
              runbook: docs/on-call.md#a-node-records-no-history
  - name: is silent after one drop
    interval: 1m
    input_series:
      - {series: 'palisade_history_dropped_total{job="palisade", instance="1", core="0"}', values: 0 3x10}
    alert_rule_test:
      - {alertname: PalisadeHistoryStopped, eval_time: 2m, exp_alerts: []}
      - {alertname: PalisadeHistoryStopped, eval_time: 6m, exp_alerts: []}
