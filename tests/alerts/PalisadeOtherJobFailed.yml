rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires for a failed job without a series, in any shard
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_failed{job="a", instance="1", core="0"}', values: 1x20}
      - {series: 'palisade_jobs_failed{job="a", instance="1", core="1"}', values: 1x20}
      - {series: 'palisade_job_failed{job="a", instance="1", key="nightly"}', values: 1x20}
    alert_rule_test:
      - alertname: PalisadeOtherJobFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: a, severity: warning}
            exp_annotations:
              summary: "Failed jobs without their own metric series: 1. Run `palisade jobs` to find them."
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: fires if the scraper may read no job
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_failed{job="a", instance="1", core="0"}', values: 2x20}
    alert_rule_test:
      - alertname: PalisadeOtherJobFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: a, severity: warning}
            exp_annotations:
              summary: "Failed jobs without their own metric series: 2. Run `palisade jobs` to find them."
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: is silent if each failed job has its series
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_failed{job="a", instance="1", core="0"}', values: 1x20}
      - {series: 'palisade_jobs_failed{job="a", instance="1", core="1"}', values: 0x20}
      - {series: 'palisade_job_failed{job="a", instance="1", key="nightly"}', values: 1x20}
    alert_rule_test:
      - {alertname: PalisadeOtherJobFailed, eval_time: 20m, exp_alerts: []}
