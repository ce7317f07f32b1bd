rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: fires for many keys
    interval: 1m
    input_series:
      - series: 'palisade_lasting_keys{job="palisade", instance="n1", core="0"}'
        values: 90x9
      - series: 'palisade_lasting_keys_limit{job="palisade", instance="n1", core="0"}'
        values: 100x9
      - series: 'palisade_lasting_bytes{job="palisade", instance="n1", core="0"}'
        values: 100x9
      - series: 'palisade_lasting_limit_bytes{job="palisade", instance="n1", core="0"}'
        values: 1000x9
    alert_rule_test:
      - alertname: PalisadeLastingKeysNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning, limit: lasting-keys}
            exp_annotations:
              summary: The number of lasting keys has reached 90% of its limit.
              runbook: docs/on-call.md#requests-are-refused-or-slow
  - name: fires for large keys
    interval: 1m
    input_series:
      - series: 'palisade_lasting_keys{job="palisade", instance="n1", core="0"}'
        values: 10x9
      - series: 'palisade_lasting_keys_limit{job="palisade", instance="n1", core="0"}'
        values: 100x9
      - series: 'palisade_lasting_bytes{job="palisade", instance="n1", core="0"}'
        values: 850x9
      - series: 'palisade_lasting_limit_bytes{job="palisade", instance="n1", core="0"}'
        values: 1000x9
    alert_rule_test:
      - alertname: PalisadeLastingKeysNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning, limit: state-bytes}
            exp_annotations:
              summary: The size of the lasting keys has reached 85% of its limit.
              runbook: docs/on-call.md#requests-are-refused-or-slow
  - name: is silent below both thresholds
    interval: 1m
    input_series:
      - series: 'palisade_lasting_keys{job="palisade", instance="n1", core="0"}'
        values: 80x9
      - series: 'palisade_lasting_keys_limit{job="palisade", instance="n1", core="0"}'
        values: 100x9
      - series: 'palisade_lasting_bytes{job="palisade", instance="n1", core="0"}'
        values: 800x9
      - series: 'palisade_lasting_limit_bytes{job="palisade", instance="n1", core="0"}'
        values: 1000x9
    alert_rule_test:
      - {alertname: PalisadeLastingKeysNearlyFull, eval_time: 6m, exp_alerts: []}
