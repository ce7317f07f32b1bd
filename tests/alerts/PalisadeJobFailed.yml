rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires once for all nodes, also while one does not answer
    interval: 1m
    input_series:
      - {series: 'palisade_job_failed{job="a", instance="1", key="nightly"}', values: 1x5 stale}
      - {series: 'palisade_job_failed{job="a", instance="2", key="nightly"}', values: 1x20}
    alert_rule_test:
      - alertname: PalisadeJobFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: a, key: nightly, severity: critical}
            exp_annotations:
              summary: The job nightly has failed, and has not succeeded since.
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: is silent if a success or a pause follows soon
    interval: 1m
    input_series:
      - {series: 'palisade_job_failed{job="a", instance="1", key="nightly"}', values: 1x10 0x10}
    alert_rule_test:
      - {alertname: PalisadeJobFailed, eval_time: 20m, exp_alerts: []}
