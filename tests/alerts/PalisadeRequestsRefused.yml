rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: fires although the leader changes
    interval: 1m
    input_series:
      - series: 'palisade_requests_turned_away_total{job="palisade", instance="n1", core="0"}'
        values: 0+5x4 20x9
      - series: 'palisade_clients_told_to_come_again_total{job="palisade", instance="n1", core="0"}'
        values: 0x14
      - series: 'palisade_requests_turned_away_total{job="palisade", instance="n2", core="0"}'
        values: 0x4 5+5x9
      - series: 'palisade_clients_told_to_come_again_total{job="palisade", instance="n2", core="0"}'
        values: 0x14
    alert_rule_test:
      - alertname: PalisadeRequestsRefused
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: The cluster keeps rejecting requests or clients.
              runbook: docs/on-call.md#requests-are-refused-or-slow
  - name: fires when clients are rejected
    interval: 1m
    input_series:
      - series: 'palisade_requests_turned_away_total{job="palisade", instance="n1", core="0"}'
        values: 0x14
      - series: 'palisade_clients_told_to_come_again_total{job="palisade", instance="n1", core="0"}'
        values: 0+1x14
    alert_rule_test:
      - alertname: PalisadeRequestsRefused
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: The cluster keeps rejecting requests or clients.
              runbook: docs/on-call.md#requests-are-refused-or-slow
  - name: is silent for one burst
    interval: 1m
    input_series:
      - series: 'palisade_requests_turned_away_total{job="palisade", instance="n1", core="0"}'
        values: 0 500x13
      - series: 'palisade_clients_told_to_come_again_total{job="palisade", instance="n1", core="0"}'
        values: 0x14
    alert_rule_test:
      - {alertname: PalisadeRequestsRefused, eval_time: 4m, exp_alerts: []}
      - {alertname: PalisadeRequestsRefused, eval_time: 12m, exp_alerts: []}
  - name: fires when a leader keeps deferring requests
    interval: 1m
    input_series:
      - series: 'palisade_requests_deferred_total{job="palisade", instance="n1", core="0"}'
        values: 0+300x14
      - series: 'palisade_requests_total{job="palisade", instance="n1", core="0"}'
        values: 0+600x14
    alert_rule_test:
      - alertname: PalisadeRequestsRefused
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning, reason: overload}
            exp_annotations:
              summary: A leader is at capacity, and keeps deferring 50% of its requests.
              runbook: docs/on-call.md#requests-are-refused-or-slow
  - name: is silent when few requests are deferred
    interval: 1m
    input_series:
      - series: 'palisade_requests_deferred_total{job="palisade", instance="n1", core="0"}'
        values: 0+6x14
      - series: 'palisade_requests_total{job="palisade", instance="n1", core="0"}'
        values: 0+600x14
    alert_rule_test:
      - {alertname: PalisadeRequestsRefused, eval_time: 12m, exp_alerts: []}
  - name: is silent for one deferred burst
    interval: 1m
    input_series:
      - series: 'palisade_requests_deferred_total{job="palisade", instance="n1", core="0"}'
        values: 0x9 600x4
      - series: 'palisade_requests_total{job="palisade", instance="n1", core="0"}'
        values: 0+600x14
    alert_rule_test:
      - {alertname: PalisadeRequestsRefused, eval_time: 12m, exp_alerts: []}
