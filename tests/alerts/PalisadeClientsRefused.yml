rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires once for each problem, however many nodes list it
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="refusing", reason="limit"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n2", core="0", severity="refusing", reason="limit"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="refusing", reason="credentials", node="2"}'
        values: 1x40
    alert_rule_test:
      - alertname: PalisadeClientsRefused
        eval_time: 1m
        exp_alerts:
          - exp_labels: {job: palisade, reason: limit, severity: critical}
            exp_annotations:
              summary: "The cluster is refusing clients (limit). Run `palisade status` for details."
              runbook: docs/on-call.md#problems
          - exp_labels: {job: palisade, reason: credentials, node: "2", severity: critical}
            exp_annotations:
              summary: "Node 2 is refusing clients (credentials). Run `palisade status` for details."
              runbook: docs/on-call.md#problems
  - name: is silent for a limit that is only near
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="limit"}'
        values: 1x40
    alert_rule_test:
      - {alertname: PalisadeClientsRefused, eval_time: 5m, exp_alerts: []}
  - name: no rule fires for one mistyped token that is retried briefly
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="refusing", reason="credentials", node="1"}'
        values: 1x3 stale
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[10m])', eval_time: 10m, exp_samples: []}
  - name: names the node, and not the target's own label `node`
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1", node="m1"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="refusing", reason="limit", node="m1"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="refusing", reason="credentials", node="m1", exported_node="2"}'
        values: 1x40
    promql_expr_test:
      - expr: 'ALERTS{alertname="PalisadeClientsRefused"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="PalisadeClientsRefused", alertstate="firing", job="palisade", severity="critical", reason="limit"}', value: 1}
          - {labels: 'ALERTS{alertname="PalisadeClientsRefused", alertstate="firing", job="palisade", severity="critical", reason="credentials", node="2"}', value: 1}
  - name: names the node if the target's label is a number
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1", node="1"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="refusing", reason="limit", node="1"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="refusing", reason="credentials", node="1", exported_node="2"}'
        values: 1x40
    promql_expr_test:
      - expr: 'ALERTS{alertname="PalisadeClientsRefused"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="PalisadeClientsRefused", alertstate="firing", job="palisade", severity="critical", reason="limit"}', value: 1}
          - {labels: 'ALERTS{alertname="PalisadeClientsRefused", alertstate="firing", job="palisade", severity="critical", reason="credentials", node="2"}', value: 1}
  - name: names the node with honor_labels
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1", node="m1"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="refusing", reason="limit", node="m1"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="refusing", reason="credentials", node="2"}'
        values: 1x40
    promql_expr_test:
      - expr: 'ALERTS{alertname="PalisadeClientsRefused"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="PalisadeClientsRefused", alertstate="firing", job="palisade", severity="critical", reason="limit"}', value: 1}
          - {labels: 'ALERTS{alertname="PalisadeClientsRefused", alertstate="firing", job="palisade", severity="critical", reason="credentials", node="2"}', value: 1}
