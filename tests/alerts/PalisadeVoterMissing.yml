rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires when one shard lacks a voter
    interval: 15s
    input_series:
      - series: 'palisade_voters{job="palisade", instance="n1", core="0"}'
        values: 3x30
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="0"}'
        values: 3x30
      - series: 'palisade_voters{job="palisade", instance="n1", core="1"}'
        values: 3x30
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="1"}'
        values: 2x30
    alert_rule_test:
      - alertname: PalisadeVoterMissing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: "Voters that are down or lagging: 1. The cluster tolerates fewer failures."
              runbook: docs/on-call.md#a-node-is-down
  - name: fires when a voter comes and goes
    interval: 15s
    input_series:
      - series: 'palisade_voters{job="palisade", instance="n1", core="0"}'
        values: 3x30
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="0"}'
        values: 2 2 3 2 2 3 2 2 3 2 2 3 2 2 3 2 2 3 2 2 3
    alert_rule_test:
      - alertname: PalisadeVoterMissing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: "Voters that are down or lagging: 1. The cluster tolerates fewer failures."
              runbook: docs/on-call.md#a-node-is-down
  - name: is silent for a quick restart
    interval: 15s
    input_series:
      - series: 'palisade_voters{job="palisade", instance="n1", core="0"}'
        values: 3x30
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="0"}'
        values: 3x3 2x3 3x20
    alert_rule_test:
      - {alertname: PalisadeVoterMissing, eval_time: 2m30s, exp_alerts: []}
      - {alertname: PalisadeVoterMissing, eval_time: 4m, exp_alerts: []}
