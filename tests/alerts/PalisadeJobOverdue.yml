rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1h
tests:
  - name: fires after 26 hours without a success
    interval: 1h
    input_series:
      - series: 'palisade_job_last_success_timestamp_seconds{job="palisade", instance="n1", key="nightly"}'
        values: 0x27
    alert_rule_test:
      - {alertname: PalisadeJobOverdue, eval_time: 26h, exp_alerts: []}
      - alertname: PalisadeJobOverdue
        eval_time: 27h
        exp_alerts:
          - exp_labels: {job: palisade, key: nightly, severity: critical}
            exp_annotations:
              summary: The job nightly last succeeded 1d 3h 0m 0s ago.
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
