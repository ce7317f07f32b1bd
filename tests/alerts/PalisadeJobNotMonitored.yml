rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires if one node cannot check a schedule
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_not_monitored{job="a", instance="1"}', values: 0x70}
      - {series: 'palisade_jobs_not_monitored{job="a", instance="2"}', values: 2x70}
    alert_rule_test:
      - alertname: PalisadeJobNotMonitored
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: a, severity: info}
            exp_annotations:
              summary: "Jobs whose schedule a node cannot check: 2. Their missed runs may not be reported."
              runbook: docs/on-call.md#a-job-has-failed-or-has-not-run
  - name: is silent if all schedules are checked
    interval: 1m
    input_series:
      - {series: 'palisade_jobs_not_monitored{job="a", instance="1"}', values: 0x70}
    alert_rule_test:
      - {alertname: PalisadeJobNotMonitored, eval_time: 70m, exp_alerts: []}
