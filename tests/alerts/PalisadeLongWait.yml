rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires when somebody has waited for long
    interval: 1m
    input_series:
      - series: 'palisade_longest_wait_seconds{job="palisade", instance="n1", core="0"}'
        values: 900+60x5
    alert_rule_test:
      - alertname: PalisadeLongWait
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: A client has been waiting for a lock for 20m 0s.
              runbook: docs/on-call.md#a-job-or-a-lock-is-stuck
  - name: is silent under contention
    interval: 1m
    input_series:
      - series: 'palisade_longest_wait_seconds{job="palisade", instance="n1", core="0"}'
        values: 600x5
    alert_rule_test:
      - {alertname: PalisadeLongWait, eval_time: 5m, exp_alerts: []}
