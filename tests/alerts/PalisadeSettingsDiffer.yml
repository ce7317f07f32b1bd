rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires when a difference stays
    interval: 1m
    input_series:
      - {series: 'palisade_settings_differences{job="palisade", instance="1", core="0"}', values: 1x40}
      - {series: 'palisade_settings_differences{job="palisade", instance="2", core="0"}', values: 1x10 _ 0 1x28}
    alert_rule_test:
      - alertname: PalisadeSettingsDiffer
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: "A setting that should be the same on all nodes differs. Run `palisade status` for details."
              runbook: docs/on-call.md#the-settings-of-the-nodes-differ
  - name: is silent during a rolling change
    interval: 1m
    input_series:
      - {series: 'palisade_settings_differences{job="palisade", instance="1", core="0"}', values: 1x20 0x20}
    alert_rule_test:
      - {alertname: PalisadeSettingsDiffer, eval_time: 20m, exp_alerts: []}
      - {alertname: PalisadeSettingsDiffer, eval_time: 35m, exp_alerts: []}
