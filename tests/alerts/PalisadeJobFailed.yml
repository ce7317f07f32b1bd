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
  - name: counts the failed jobs without a series, in any shard
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_failed{job="a", instance="1", core="0"}', values: 1x20}
      - {series: 'palisade_jobs_failed{job="a", instance="1", core="1"}', values: 1x20}
      - {series: 'palisade_job_failed{job="a", instance="1", key="nightly"}', values: 1x20}
    alert_rule_test:
      - alertname: PalisadeJobFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: a, key: nightly, severity: critical}
            exp_annotations:
              summary: The job nightly has failed, and has not succeeded since.
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
          - exp_labels: {job: a, severity: warning}
            exp_annotations:
              summary: "Other jobs that have failed: 1. Run `palisade jobs` to find them."
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: fires if the scraper may read no job
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_failed{job="a", instance="1", core="0"}', values: 2x20}
    alert_rule_test:
      - alertname: PalisadeJobFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: a, severity: warning}
            exp_annotations:
              summary: "Other jobs that have failed: 2. Run `palisade jobs` to find them."
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: no rule fires while jobs fail in turn, and each succeeds at its next attempt
    interval: 5m
    input_series:
      - {series: 'palisade_job_failed{job="a", instance="1", key="even"}', values: 1 1 0 0 1 1 0 0 1}
      - {series: 'palisade_job_failed{job="a", instance="1", key="odd"}', values: 0 0 1 1 0 0 1 1 0}
      - {series: 'palisade_jobs_failed{job="a", instance="1", core="0"}', values: 1x8}
      - {series: 'palisade_problem{job="a", instance="1", core="0", severity="warning", reason="job_failed"}', values: 1x8}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[40m])', eval_time: 40m, exp_samples: []}
