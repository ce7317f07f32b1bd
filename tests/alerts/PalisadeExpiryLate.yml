rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires although each new leader starts at zero
    interval: 15s
    input_series:
      - series: 'palisade_expiry_lag_seconds{job="palisade", instance="n1", core="0"}'
        values: 30 30 0 0 0 0 30 30 0 0 0 0 30 30 0 0 0 0 30 30 0 0 0 0
      - series: 'palisade_expiry_lag_seconds{job="palisade", instance="n2", core="0"}'
        values: 0 0 0 30 30 0 0 0 0 30 30 0 0 0 0 30 30 0 0 0 0 30 30 0
    alert_rule_test:
      - alertname: PalisadeExpiryLate
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: Sessions are expiring 30s late, so their locks are released late.
              runbook: docs/on-call.md#requests-are-refused-or-slow
  - name: is silent for one delay
    interval: 15s
    input_series:
      - series: 'palisade_expiry_lag_seconds{job="palisade", instance="n1", core="0"}'
        values: 0 8 0x12
    alert_rule_test:
      - {alertname: PalisadeExpiryLate, eval_time: 1m, exp_alerts: []}
      - {alertname: PalisadeExpiryLate, eval_time: 2m30s, exp_alerts: []}
