rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1h
tests:
  - name: fires a day after the last success
    interval: 5m
    input_series:
      - {series: 'palisade_job_last_success_timestamp_seconds{job="a", instance="1", key="nightly"}', values: 0x330}
      - {series: 'palisade_job_paused{job="a", instance="1", key="nightly"}', values: 0x330}
    alert_rule_test:
      - alertname: PalisadeJobOverdue
        eval_time: 27h
        exp_alerts:
          - exp_labels: {job: a, key: nightly, severity: critical}
            exp_annotations:
              summary: The job nightly has not succeeded for 1d 3h 0m 0s.
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: fires a day after the first run of a job that has never succeeded
    interval: 5m
    input_series:
      - {series: 'palisade_job_first_run_timestamp_seconds{job="a", instance="1", key="nightly"}', values: 0x330}
      - {series: 'palisade_job_paused{job="a", instance="1", key="nightly"}', values: 0x330}
    alert_rule_test:
      - alertname: PalisadeJobOverdue
        eval_time: 27h
        exp_alerts:
          - exp_labels: {job: a, key: nightly, severity: critical}
            exp_annotations:
              summary: The job nightly has not succeeded for 1d 3h 0m 0s.
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: is silent during the first run
    interval: 5m
    input_series:
      - {series: 'palisade_job_first_run_timestamp_seconds{job="a", instance="1", key="nightly"}', values: 0x330}
    alert_rule_test:
      - {alertname: PalisadeJobOverdue, eval_time: 25h, exp_alerts: []}
  - name: is silent after a success that one node has not applied yet
    interval: 5m
    input_series:
      - {series: 'palisade_job_first_run_timestamp_seconds{job="a", instance="1", key="nightly"}', values: 0x330}
      - {series: 'palisade_job_last_success_timestamp_seconds{job="a", instance="2", key="nightly"}', values: 86400x330}
    alert_rule_test:
      - {alertname: PalisadeJobOverdue, eval_time: 27h, exp_alerts: []}
  - name: is silent for a job that is not named daily
    interval: 5m
    input_series:
      - {series: 'palisade_job_last_success_timestamp_seconds{job="a", instance="1", key="monthly"}', values: 0x330}
    alert_rule_test:
      - {alertname: PalisadeJobOverdue, eval_time: 27h, exp_alerts: []}
  - name: is silent while the job is paused
    interval: 5m
    input_series:
      - {series: 'palisade_job_last_success_timestamp_seconds{job="a", instance="1", key="nightly"}', values: 0x660}
      - {series: 'palisade_job_paused{job="a", instance="1", key="nightly"}', values: 1x660}
    alert_rule_test:
      - {alertname: PalisadeJobOverdue, eval_time: 54h, exp_alerts: []}
  - name: is silent for a day after the job is resumed
    interval: 5m
    input_series:
      - {series: 'palisade_job_last_success_timestamp_seconds{job="a", instance="1", key="nightly"}', values: 0x660}
      - {series: 'palisade_job_paused{job="a", instance="1", key="nightly"}', values: 1x330 0x330}
    alert_rule_test:
      - {alertname: PalisadeJobOverdue, eval_time: 50h, exp_alerts: []}
  - name: fires if the job does not succeed within a day after it is resumed
    interval: 5m
    input_series:
      - {series: 'palisade_job_last_success_timestamp_seconds{job="a", instance="1", key="nightly"}', values: 0x660}
      - {series: 'palisade_job_paused{job="a", instance="1", key="nightly"}', values: 1x330 0x330}
    alert_rule_test:
      - alertname: PalisadeJobOverdue
        eval_time: 54h
        exp_alerts:
          - exp_labels: {job: a, key: nightly, severity: critical}
            exp_annotations:
              summary: The job nightly has not succeeded for 2d 6h 0m 0s.
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
