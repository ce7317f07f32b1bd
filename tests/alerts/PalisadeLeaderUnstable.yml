rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: fires for one election a minute in one shard, although a node is cut off and sees no change
    interval: 1m
    input_series:
      - series: 'palisade_term{job="palisade", instance="n1", core="0"}'
        values: 1x12
      - series: 'palisade_term{job="palisade", instance="n1", core="1"}'
        values: 1+1x12
      - series: 'palisade_term{job="palisade", instance="n2", core="1"}'
        values: 1x12
    alert_rule_test:
      - alertname: PalisadeLeaderUnstable
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: palisade, reason: elections, severity: warning}
            exp_annotations:
              summary: The leader keeps changing.
              runbook: docs/on-call.md#the-leader-keeps-changing
  - name: is silent for a rolling restart, and for a node that returns with an old term
    interval: 1m
    input_series:
      - series: 'palisade_term{job="palisade", instance="n1", core="0"}'
        values: 50 51 0 52 53x5
      - series: 'palisade_term{job="palisade", instance="n2", core="0"}'
        values: 50 51 52 0 53x5
      - series: 'palisade_term{job="palisade", instance="n3", core="0"}'
        values: _ _ _ _ 0 7 53x3
    alert_rule_test:
      - {alertname: PalisadeLeaderUnstable, eval_time: 5m, exp_alerts: []}
      - {alertname: PalisadeLeaderUnstable, eval_time: 9m, exp_alerts: []}
