rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires when any node sees a deadlock
    interval: 30s
    input_series:
      - {series: 'palisade_deadlocks{job="palisade", instance="1"}', values: 0 0 1x4}
      - {series: 'palisade_deadlocks{job="palisade", instance="2"}', values: 0x6}
    alert_rule_test:
      - alertname: PalisadeDeadlock
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: Lock holders are deadlocked. Run `palisade status` to see the cycle and how to break it.
              runbook: docs/on-call.md#holders-wait-for-each-other
  - name: is silent once the deadlock has ended
    interval: 30s
    input_series:
      - {series: 'palisade_deadlocks{job="palisade", instance="1"}', values: 1 1 0x8}
    alert_rule_test:
      - {alertname: PalisadeDeadlock, eval_time: 3m, exp_alerts: []}
  - name: is silent for a deadlock that a timeout soon ends, and for a possible deadlock
    interval: 30s
    input_series:
      - {series: 'palisade_deadlocks{job="palisade", instance="1"}', values: 0 0 1 1 0x6}
      - {series: 'palisade_possible_deadlocks{job="palisade", instance="1"}', values: 1x10}
    alert_rule_test:
      - {alertname: PalisadeDeadlock, eval_time: 1m, exp_alerts: []}
      - {alertname: PalisadeDeadlock, eval_time: 2m, exp_alerts: []}
