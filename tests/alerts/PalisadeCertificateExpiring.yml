rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: fires 10 days before the end of a year
    interval: 1m
    input_series:
      - series: 'palisade_certificate_expires_seconds{job="palisade", instance="n1", name="cn:a"}'
        values: 864000x9
      - series: 'palisade_certificate_lifetime_seconds{job="palisade", instance="n1", name="cn:a"}'
        values: 31536000x9
    alert_rule_test:
      - alertname: PalisadeCertificateExpiring
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, name: "cn:a", reason: certificate, severity: warning}
            exp_annotations:
              summary: Certificate cn:a on n1 expires in 10d 0h 0m 0s.
              runbook: docs/on-call.md#a-certificate-ends-or-is-refused
  - name: is silent 20 days before the end of a year
    interval: 1m
    input_series:
      - series: 'palisade_certificate_expires_seconds{job="palisade", instance="n1", name="cn:a"}'
        values: 1728000x9
      - series: 'palisade_certificate_lifetime_seconds{job="palisade", instance="n1", name="cn:a"}'
        values: 31536000x9
    alert_rule_test:
      - {alertname: PalisadeCertificateExpiring, eval_time: 6m, exp_alerts: []}
  - name: is silent in the middle of a day
    interval: 1m
    input_series:
      - series: 'palisade_certificate_expires_seconds{job="palisade", instance="n1", name="cn:a"}'
        values: 43200x9
      - series: 'palisade_certificate_lifetime_seconds{job="palisade", instance="n1", name="cn:a"}'
        values: 86400x9
    alert_rule_test:
      - {alertname: PalisadeCertificateExpiring, eval_time: 6m, exp_alerts: []}
  - name: names the certificate if the target has its own label `name`
    interval: 1m
    input_series:
      - series: 'palisade_certificate_expires_seconds{job="palisade", instance="n1", name="vm-1", exported_name="cn:a"}'
        values: 60x10
      - series: 'palisade_certificate_lifetime_seconds{job="palisade", instance="n1", name="vm-1", exported_name="cn:a"}'
        values: 86400x10
    alert_rule_test:
      - alertname: PalisadeCertificateExpiring
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: palisade, instance: n1, name: vm-1, exported_name: "cn:a", reason: certificate, severity: warning}
            exp_annotations:
              summary: Certificate cn:a on n1 expires in 1m 0s.
              runbook: docs/on-call.md#a-certificate-ends-or-is-refused
