rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires once after three days, in any shard
    interval: 1m
    input_series:
      - {series: 'palisade_out_of_service_seconds{job="a", instance="1", core="0"}', values: 0x2}
      - {series: 'palisade_out_of_service_seconds{job="a", instance="1", core="1"}', values: 345600x2}
      - {series: 'palisade_out_of_service_seconds{job="a", instance="2", core="1"}', values: 345600x2}
    alert_rule_test:
      - alertname: PalisadeOutOfService
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: a, severity: info}
            exp_annotations:
              summary: A job has been paused, or a pool place has been drained, for 4d 0h 0m 0s.
              runbook: docs/on-call.md#take-a-gpu-or-a-job-out-of-service
  - name: is silent over a weekend
    interval: 1m
    input_series:
      - {series: 'palisade_out_of_service_seconds{job="a", instance="1", core="0"}', values: 216000x2}
    alert_rule_test:
      - {alertname: PalisadeOutOfService, eval_time: 2m, exp_alerts: []}
