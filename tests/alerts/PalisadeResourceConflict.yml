rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: fires, and counts copies once
    interval: 1m
    input_series:
      - series: 'palisade_resource_conflicts{job="palisade", instance="n1", core="0"}'
        values: 2x9
      - series: 'palisade_resource_conflicts{job="palisade", instance="n2", core="0"}'
        values: 2x9
    alert_rule_test:
      - alertname: PalisadeResourceConflict
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: "Resources protected by several lock keys: 2. Different keys do not exclude each other."
              runbook: docs/on-call.md#two-keys-protect-one-resource
  - name: is silent once the wrong key is retired
    interval: 1m
    input_series:
      - series: 'palisade_resource_conflicts{job="palisade", instance="n1", core="0"}'
        values: 1 1 0x7
    alert_rule_test:
      - {alertname: PalisadeResourceConflict, eval_time: 6m, exp_alerts: []}
