rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: names each missed job, and counts those without a series
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_missed{job="a", instance="1"}', values: 3x20}
      - {series: 'palisade_job_missed{job="a", instance="1", key="invoices"}', values: 1x20}
    alert_rule_test:
      - {alertname: PalisadeJobMissed, eval_time: 14m, exp_alerts: []}
      - alertname: PalisadeJobMissed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: a, key: invoices, severity: warning}
            exp_annotations:
              summary: "The job invoices was due, but no host has started it."
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
          - exp_labels: {job: a, severity: warning}
            exp_annotations:
              summary: "Other jobs that were due but not started: 2. Run `palisade jobs` to find them."
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: fires if the scraper may read no job
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_missed{job="a", instance="1"}', values: 1x20}
    alert_rule_test:
      - alertname: PalisadeJobMissed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: a, severity: warning}
            exp_annotations:
              summary: "Other jobs that were due but not started: 1. Run `palisade jobs` to find them."
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: is silent if a late run starts soon
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_missed{job="a", instance="1"}', values: 1x9 0x11}
      - {series: 'palisade_job_missed{job="a", instance="1", key="invoices"}', values: 1x9 stale}
    alert_rule_test:
      - {alertname: PalisadeJobMissed, eval_time: 20m, exp_alerts: []}
