rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires when the recording stays stopped
    interval: 1m
    input_series:
      - {series: 'palisade_history_stopped{job="palisade", instance="1", core="0"}', values: 1x10}
    alert_rule_test:
      - alertname: PalisadeHistoryStopped
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: palisade, instance: "1", severity: warning}
            exp_annotations:
              summary: "1 does not record who holds locks. Run `palisade status` for the reason."
              runbook: docs/on-call.md#a-node-records-no-history
  - name: fires when a slow disk keeps dropping grants
    interval: 1m
    input_series:
      - {series: 'palisade_history_dropped_total{job="palisade", instance="1", core="0"}', values: 0+3x10}
    alert_rule_test:
      - alertname: PalisadeHistoryStopped
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: palisade, instance: "1", severity: warning}
            exp_annotations:
              summary: "1 does not record who holds locks. Run `palisade status` for the reason."
              runbook: docs/on-call.md#a-node-records-no-history
  - name: is silent after a short stop
    interval: 1m
    input_series:
      - {series: 'palisade_history_stopped{job="palisade", instance="1", core="0"}', values: 0 1 1 0x10}
    alert_rule_test:
      - {alertname: PalisadeHistoryStopped, eval_time: 2m, exp_alerts: []}
      - {alertname: PalisadeHistoryStopped, eval_time: 6m, exp_alerts: []}
  - name: is silent after one drop
    interval: 1m
    input_series:
      - {series: 'palisade_history_dropped_total{job="palisade", instance="1", core="0"}', values: 0 3x10}
    alert_rule_test:
      - {alertname: PalisadeHistoryStopped, eval_time: 2m, exp_alerts: []}
      - {alertname: PalisadeHistoryStopped, eval_time: 6m, exp_alerts: []}
