rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires for the full disk of any shard
    interval: 15s
    input_series:
      - series: 'palisade_disk_full{job="palisade", instance="n1", core="0"}'
        values: 0x20
      - series: 'palisade_disk_full{job="palisade", instance="n1", core="1"}'
        values: 1x20
    alert_rule_test:
      - alertname: PalisadeDiskTrouble
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, reason: disk_full, severity: warning}
            exp_annotations:
              summary: The disk of n1 is full.
              runbook: docs/on-call.md#a-disk-is-full-slow-or-damaged
  - name: fires for a disk that is slow again and again
    interval: 15s
    input_series:
      - series: 'palisade_disk_slow{job="palisade", instance="n1", core="0"}'
        values: 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0
    alert_rule_test:
      - alertname: PalisadeDiskTrouble
        eval_time: 4m45s
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, reason: disk_slow, severity: warning}
            exp_annotations:
              summary: The disk of n1 is slow or stalled.
              runbook: docs/on-call.md#a-disk-is-full-slow-or-damaged
  - name: is silent for one slow write, and for a disk that is full for a moment
    interval: 15s
    input_series:
      - series: 'palisade_disk_slow{job="palisade", instance="n1", core="0"}'
        values: 1 1 1 0x17
      - series: 'palisade_disk_full{job="palisade", instance="n1", core="0"}'
        values: 1 0x19
    alert_rule_test:
      - {alertname: PalisadeDiskTrouble, eval_time: 1m, exp_alerts: []}
      - {alertname: PalisadeDiskTrouble, eval_time: 3m, exp_alerts: []}
