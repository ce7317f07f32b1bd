rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: fires when the last target of a job is gone
    interval: 1m
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1 1 stale
      - series: 'up{job="palisade-other", instance="n1"}'
        values: 1x30
    alert_rule_test:
      - alertname: PalisadeNotScraped
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: palisade, severity: critical}
            exp_annotations:
              summary: The Prometheus job palisade no longer has any targets.
              runbook: docs/on-call.md#a-node-is-down
  - name: is silent when one target is replaced
    interval: 1m
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1 1 stale
      - series: 'up{job="palisade", instance="n2"}'
        values: _ _ _ 1x30
    alert_rule_test:
      - {alertname: PalisadeNotScraped, eval_time: 30m, exp_alerts: []}
