rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: fires for the fullest shard
    interval: 1m
    input_series:
      - series: 'palisade_state_bytes{job="palisade", instance="n1", core="0"}'
        values: 10x9
      - series: 'palisade_state_limit_bytes{job="palisade", instance="n1", core="0"}'
        values: 100x9
      - series: 'palisade_state_bytes{job="palisade", instance="n1", core="1"}'
        values: 90x9
      - series: 'palisade_state_limit_bytes{job="palisade", instance="n1", core="1"}'
        values: 100x9
    alert_rule_test:
      - alertname: PalisadeStateNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: The cluster state has reached 90% of its size limit.
              runbook: docs/on-call.md#requests-are-refused-or-slow
  - name: is silent below the threshold
    interval: 1m
    input_series:
      - series: 'palisade_state_bytes{job="palisade", instance="n1", core="0"}'
        values: 70x9
      - series: 'palisade_state_limit_bytes{job="palisade", instance="n1", core="0"}'
        values: 100x9
      - series: 'palisade_state_bytes{job="palisade", instance="n1", core="1"}'
        values: 70x9
      - series: 'palisade_state_limit_bytes{job="palisade", instance="n1", core="1"}'
        values: 100x9
    alert_rule_test:
      - {alertname: PalisadeStateNearlyFull, eval_time: 6m, exp_alerts: []}
  - name: fires for live data
    interval: 1m
    input_series:
      - series: 'palisade_state_live_bytes{job="palisade", instance="n1", core="0"}'
        values: 85x9
      - series: 'palisade_state_bytes{job="palisade", instance="n1", core="0"}'
        values: 100x9
      - series: 'palisade_state_limit_bytes{job="palisade", instance="n1", core="0"}'
        values: 100x9
    alert_rule_test:
      - alertname: PalisadeStateNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: The cluster state has reached 85% of its size limit.
              runbook: docs/on-call.md#requests-are-refused-or-slow
  - name: is silent when records that give way fill the rest
    interval: 1m
    input_series:
      - series: 'palisade_state_live_bytes{job="palisade", instance="n1", core="0"}'
        values: 75x9
      - series: 'palisade_state_bytes{job="palisade", instance="n1", core="0"}'
        values: 100x9
      - series: 'palisade_state_limit_bytes{job="palisade", instance="n1", core="0"}'
        values: 100x9
    alert_rule_test:
      - {alertname: PalisadeStateNearlyFull, eval_time: 6m, exp_alerts: []}
