rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1h
tests:
  - name: fires for three days, although no scrape saw the process that found the damage
    interval: 1h
    input_series:
      - series: 'palisade_disk_damage_timestamp_seconds{job="palisade", instance="n1", core="0"}'
        values: 0 stale 3600x80
      - series: 'palisade_disk_damage_timestamp_seconds{job="palisade", instance="n1", core="1"}'
        values: 0x82
    alert_rule_test:
      - alertname: PalisadeDiskDamaged
        eval_time: 2h
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, severity: warning}
            exp_annotations:
              summary: The disk of n1 returned damaged data 1h 0m 0s ago.
              runbook: docs/on-call.md#a-disk-is-full-slow-or-damaged
      - alertname: PalisadeDiskDamaged
        eval_time: 72h
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, severity: warning}
            exp_annotations:
              summary: The disk of n1 returned damaged data 2d 23h 0m 0s ago.
              runbook: docs/on-call.md#a-disk-is-full-slow-or-damaged
      - {alertname: PalisadeDiskDamaged, eval_time: 73h, exp_alerts: []}
  - name: is silent if no damage was ever found
    interval: 1h
    input_series:
      - series: 'palisade_disk_damage_timestamp_seconds{job="palisade", instance="n1", core="0"}'
        values: 0x2
    alert_rule_test:
      - {alertname: PalisadeDiskDamaged, eval_time: 1h, exp_alerts: []}
