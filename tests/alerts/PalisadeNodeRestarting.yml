rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires when a node keeps crashing, although it answers every scrape
    interval: 1m
    input_series:
      - series: 'palisade_start_time_seconds{job="palisade", instance="n1"}'
        values: 0+60x4
    alert_rule_test:
      - alertname: PalisadeNodeRestarting
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, reason: restarting, severity: warning}
            exp_annotations:
              summary: n1 has restarted 4 times in 15 minutes.
              runbook: docs/on-call.md#a-node-is-down
  - name: is silent for two rolling restarts
    interval: 1m
    input_series:
      - series: 'palisade_start_time_seconds{job="palisade", instance="n1"}'
        values: 0 0 100 100 200x5
    alert_rule_test:
      - {alertname: PalisadeNodeRestarting, eval_time: 9m, exp_alerts: []}
