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
              summary: "Voters that are down or lagging: 1. Do not restart another node."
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
              summary: "Voters that are down or lagging: 1. Do not restart another node."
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
  - name: counts one when one node is cut off
    interval: 15s
    input_series:
      - series: 'palisade_voters{job="palisade", instance="n1", core="0"}'
        values: 3x40
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="0"}'
        values: 2x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n1", core="0"}'
        values: 1x40
      - series: 'palisade_voters{job="palisade", instance="n3", core="0"}'
        values: 3x40
      - series: 'palisade_voters_up{job="palisade", instance="n3", core="0"}'
        values: 1x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n3", core="0"}'
        values: 0x40
    alert_rule_test:
      - alertname: PalisadeVoterMissing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: "Voters that are down or lagging: 1. Do not restart another node."
              runbook: docs/on-call.md#a-node-is-down
  - name: counts one when one node of 0.1.3 is cut off
    interval: 15s
    input_series:
      - series: 'palisade_voters{job="palisade", instance="n1", core="0"}'
        values: 3x40
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="0"}'
        values: 2x40
      - series: 'palisade_voters{job="palisade", instance="n3", core="0"}'
        values: 3x40
      - series: 'palisade_voters_up{job="palisade", instance="n3", core="0"}'
        values: 1x40
    alert_rule_test:
      - alertname: PalisadeVoterMissing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: "Voters that are down or lagging: 1. Do not restart another node."
              runbook: docs/on-call.md#a-node-is-down
  - name: counts a lagging node that hears all voters
    interval: 15s
    input_series:
      - series: 'palisade_voters{job="palisade", instance="n1", core="0"}'
        values: 3x40
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="0"}'
        values: 2x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n1", core="0"}'
        values: 1x40
      - series: 'palisade_voters{job="palisade", instance="n3", core="0"}'
        values: 3x40
      - series: 'palisade_voters_up{job="palisade", instance="n3", core="0"}'
        values: 3x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n3", core="0"}'
        values: 0x40
    alert_rule_test:
      - alertname: PalisadeVoterMissing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: "Voters that are down or lagging: 1. Do not restart another node."
              runbook: docs/on-call.md#a-node-is-down
  - name: fires when a voter stays down while other nodes restart
    interval: 15s
    input_series:
      - series: 'palisade_voters{job="palisade", instance="n1", core="0"}'
        values: 3x40
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="0"}'
        values: 2x40
      - series: 'palisade_start_time_seconds{job="palisade", instance="n1"}'
        values: 0x7 120x30
    alert_rule_test:
      - alertname: PalisadeVoterMissing
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: "Voters that are down or lagging: 1. Do not restart another node."
              runbook: docs/on-call.md#a-node-is-down
