rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: adds up the shards, and counts copies once
    interval: 1m
    input_series:
      - series: 'palisade_locks_quarantined{job="palisade", instance="n1", core="0"}'
        values: 2x5
      - series: 'palisade_locks_quarantined{job="palisade", instance="n2", core="0"}'
        values: 2x5
      - series: 'palisade_locks_quarantined{job="palisade", instance="n2", core="1"}'
        values: 3x5
    alert_rule_test:
      - alertname: PalisadeQuarantine
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: palisade, severity: critical}
            exp_annotations:
              summary: "Locks in quarantine: 5. They cannot be acquired until an operator releases them."
              runbook: docs/on-call.md#a-lock-is-in-quarantine
  - name: is silent once the locks are freed
    interval: 1m
    input_series:
      - series: 'palisade_locks_quarantined{job="palisade", instance="n1", core="0"}'
        values: 2 2 0x3
    alert_rule_test:
      - {alertname: PalisadeQuarantine, eval_time: 3m, exp_alerts: []}
