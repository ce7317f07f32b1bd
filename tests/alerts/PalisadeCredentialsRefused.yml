rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: fires for as long as the file is refused, also through a missed scrape
    interval: 1m
    input_series:
      - series: 'palisade_credential_files_refused{job="palisade", instance="n1", files="tokens"}'
        values: 1x29 stale 1x29 0
      - series: 'palisade_credential_files_refused{job="palisade", instance="n1", files="certificates"}'
        values: 0x61
    alert_rule_test:
      - alertname: PalisadeCredentialsRefused
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, files: tokens, reason: tokens, severity: warning}
            exp_annotations:
              summary: n1 cannot use its new tokens.
              runbook: docs/on-call.md#a-certificate-ends-or-is-refused
      - alertname: PalisadeCredentialsRefused
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, files: tokens, reason: tokens, severity: warning}
            exp_annotations:
              summary: n1 cannot use its new tokens.
              runbook: docs/on-call.md#a-certificate-ends-or-is-refused
      - alertname: PalisadeCredentialsRefused
        eval_time: 60m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, files: tokens, reason: tokens, severity: warning}
            exp_annotations:
              summary: n1 cannot use its new tokens.
              runbook: docs/on-call.md#a-certificate-ends-or-is-refused
      - {alertname: PalisadeCredentialsRefused, eval_time: 61m, exp_alerts: []}
  - name: is silent while a certificate and its key are replaced one after the other
    interval: 1m
    input_series:
      - series: 'palisade_credential_files_refused{job="palisade", instance="n1", files="certificates"}'
        values: 0 1 0x3
    alert_rule_test:
      - {alertname: PalisadeCredentialsRefused, eval_time: 1m, exp_alerts: []}
      - {alertname: PalisadeCredentialsRefused, eval_time: 3m, exp_alerts: []}
