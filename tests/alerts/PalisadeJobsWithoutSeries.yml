rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires if one node leaves out jobs
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_without_series{job="a", instance="1"}', values: 0x70}
      - {series: 'palisade_jobs_without_series{job="a", instance="2"}', values: 2x70}
    alert_rule_test:
      - alertname: PalisadeJobsWithoutSeries
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: a, severity: info}
            exp_annotations:
              summary: "Jobs without their own metric series: 2. PalisadeJobOverdue cannot fire for them."
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: is silent if all jobs have series
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_without_series{job="a", instance="1"}', values: 0x70}
    alert_rule_test:
      - {alertname: PalisadeJobsWithoutSeries, eval_time: 70m, exp_alerts: []}
