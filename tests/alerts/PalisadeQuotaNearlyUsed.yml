rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires once for an account that is near a quota on any node
    interval: 1m
    input_series:
      - series: 'palisade_account_used{job="palisade", instance="n1", kind="name", account="cn:a", quota="watches"}'
        values: 90x15
      - series: 'palisade_account_used{job="palisade", instance="n2", kind="name", account="cn:a", quota="watches"}'
        values: 85x15
      - series: 'palisade_account_quota{job="palisade", instance="n1", kind="name", account="cn:a", quota="watches"}'
        values: 100x15
      - series: 'palisade_account_quota{job="palisade", instance="n2", kind="name", account="cn:a", quota="watches"}'
        values: 100x15
    alert_rule_test:
      - alertname: PalisadeQuotaNearlyUsed
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning, kind: name, account: "cn:a", quota: watches}
            exp_annotations:
              summary: The name cn:a uses 90% of its quota of watches.
              runbook: docs/on-call.md#requests-are-refused-or-slow
  - name: is silent for a burst, without a quota, and for a quota that forbids all use
    interval: 1m
    input_series:
      - series: 'palisade_account_used{job="palisade", instance="n1", kind="name", account="cn:a", quota="bytes"}'
        values: 0x7 100x7
      - series: 'palisade_account_quota{job="palisade", instance="n1", kind="name", account="cn:a", quota="bytes"}'
        values: 100x15
      - series: 'palisade_account_used{job="palisade", instance="n1", kind="name", account="cn:a", quota="keys"}'
        values: 5000x15
      - series: 'palisade_account_used{job="palisade", instance="n1", kind="name", account="cn:b", quota="sessions"}'
        values: 1x15
      - series: 'palisade_account_quota{job="palisade", instance="n1", kind="name", account="cn:b", quota="sessions"}'
        values: 0x15
    alert_rule_test:
      - {alertname: PalisadeQuotaNearlyUsed, eval_time: 12m, exp_alerts: []}
  - name: names the account if the target has its own labels `account` and `kind`
    interval: 1m
    input_series:
      - series: 'palisade_account_used{job="palisade", instance="n1", kind="vm", account="aws-1", exported_kind="name", exported_account="cn:a", quota="watches"}'
        values: 90x15
      - series: 'palisade_account_quota{job="palisade", instance="n1", kind="vm", account="aws-1", exported_kind="name", exported_account="cn:a", quota="watches"}'
        values: 100x15
    alert_rule_test:
      - alertname: PalisadeQuotaNearlyUsed
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: palisade, severity: warning, kind: name, account: "cn:a", quota: watches}
            exp_annotations:
              summary: The name cn:a uses 90% of its quota of watches.
              runbook: docs/on-call.md#requests-are-refused-or-slow
