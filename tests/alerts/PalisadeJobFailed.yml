rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: fires when a run has failed
    interval: 1m
    input_series:
      - series: 'palisade_job_failed{job="palisade", instance="n1", key="k"}'
        values: 1x20
    alert_rule_test:
      - alertname: PalisadeJobFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: palisade, key: k, severity: critical}
            exp_annotations:
              summary: The last run of the job k has failed, and no other has begun.
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: is silent when the next attempt begins
    interval: 1m
    input_series:
      - series: 'palisade_job_failed{job="palisade", instance="n1", key="k"}'
        values: 1x5 0x14
    alert_rule_test:
      - {alertname: PalisadeJobFailed, eval_time: 20m, exp_alerts: []}
