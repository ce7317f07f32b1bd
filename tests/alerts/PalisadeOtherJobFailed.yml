rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: fires for a failed job without a series
    interval: 1m
    input_series:
      - series: 'palisade_jobs_failed{job="palisade", instance="n1", core="0"}'
        values: 1x20
      - series: 'palisade_jobs_failed{job="palisade", instance="n1", core="1"}'
        values: 1x20
      - series: 'palisade_job_failed{job="palisade", instance="n1", key="k"}'
        values: 1x20
    alert_rule_test:
      - alertname: PalisadeOtherJobFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning}
            exp_annotations:
              summary: 1 jobs have failed that have no series of their own.
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: is silent if each failed job has a series
    interval: 1m
    input_series:
      - series: 'palisade_jobs_failed{job="palisade", instance="n1", core="0"}'
        values: 1x20
      - series: 'palisade_jobs_failed{job="palisade", instance="n1", core="1"}'
        values: 0x20
      - series: 'palisade_job_failed{job="palisade", instance="n1", key="k"}'
        values: 1x20
    alert_rule_test:
      - {alertname: PalisadeOtherJobFailed, eval_time: 20m, exp_alerts: []}
