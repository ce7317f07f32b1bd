rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: fires when lines are lost
    interval: 1m
    input_series:
      - series: 'palisade_stderr_lines_lost_total{job="palisade", instance="n1"}'
        values: 0x20 5x19
      - series: 'palisade_start_time_seconds{job="palisade", instance="n1"}'
        values: 0x40
    alert_rule_test:
      - alertname: PalisadeLogLinesLost
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, severity: warning}
            exp_annotations:
              summary: n1 is dropping log lines because its stderr is not being read.
              runbook: docs/on-call.md#log-lines-are-lost
  - name: fires when lines were lost before the first scrape
    interval: 1m
    input_series:
      - series: 'palisade_stderr_lines_lost_total{job="palisade", instance="n1"}'
        values: 5x40
      - series: 'palisade_start_time_seconds{job="palisade", instance="n1"}'
        values: 0x40
    alert_rule_test:
      - alertname: PalisadeLogLinesLost
        eval_time: 1m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, severity: warning}
            exp_annotations:
              summary: n1 is dropping log lines because its stderr is not being read.
              runbook: docs/on-call.md#log-lines-are-lost
  - name: is silent about an old loss
    interval: 1m
    input_series:
      - series: 'palisade_stderr_lines_lost_total{job="palisade", instance="n1"}'
        values: 5x40
      - series: 'palisade_start_time_seconds{job="palisade", instance="n1"}'
        values: 0x40
    alert_rule_test:
      - {alertname: PalisadeLogLinesLost, eval_time: 20m, exp_alerts: []}
