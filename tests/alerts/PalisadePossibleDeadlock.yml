rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires after five minutes, even if a node restarts meanwhile
    interval: 1m
    input_series:
      - {series: 'palisade_suspected_deadlocks{job="palisade", instance="1"}', values: 0 1 1 stale _ 1 1}
      - {series: 'palisade_suspected_deadlocks{job="palisade", instance="2"}', values: 0 1x5}
    alert_rule_test:
      - {alertname: PalisadePossibleDeadlock, eval_time: 5m, exp_alerts: []}
      - alertname: PalisadePossibleDeadlock
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: Lock holders may be deadlocked. Run `palisade status` to see the cycle, and check its holders.
              runbook: docs/on-call.md#possible-deadlocks
  - name: is silent for cycles that end sooner
    interval: 1m
    input_series:
      - {series: 'palisade_suspected_deadlocks{job="palisade", instance="1"}', values: 1x3 0 1x3 0}
    alert_rule_test:
      - {alertname: PalisadePossibleDeadlock, eval_time: 5m, exp_alerts: []}
      - {alertname: PalisadePossibleDeadlock, eval_time: 8m, exp_alerts: []}
  - name: is silent for callers that take turns, and for a certain deadlock
    interval: 1m
    input_series:
      - {series: 'palisade_deadlocks{job="palisade", instance="1"}', values: 1x10}
      - {series: 'palisade_possible_deadlocks{job="palisade", instance="1"}', values: 1x10}
      - {series: 'palisade_suspected_deadlocks{job="palisade", instance="1"}', values: 0x10}
    alert_rule_test:
      - {alertname: PalisadePossibleDeadlock, eval_time: 10m, exp_alerts: []}
