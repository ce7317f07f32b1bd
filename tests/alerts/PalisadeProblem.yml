rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires for a nearly reached session limit and a broken link
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="limit"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n2", core="0", severity="warning", reason="limit"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="link", node="2", peer="3"}'
        values: 1x40
    alert_rule_test:
      - alertname: PalisadeProblem
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: palisade, reason: limit, severity: warning}
            exp_annotations:
              summary: "The cluster has a problem (limit). Run `palisade status` for details."
              runbook: docs/on-call.md#problems
          - exp_labels: {job: palisade, reason: link, node: "2", peer: "3", severity: warning}
            exp_annotations:
              summary: "The link between nodes 2 and 3 has a problem (link). Run `palisade status` for details."
              runbook: docs/on-call.md#problems
  - name: fires once for a new reason whose severity changes
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="new", node="2"}'
        values: 1x9 stale
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="new", node="2"}'
        values: _x9 1x30
    alert_rule_test:
      - alertname: PalisadeProblem
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: palisade, reason: new, node: "2", severity: warning}
            exp_annotations:
              summary: "Node 2 has a problem (new). Run `palisade status` for details."
              runbook: docs/on-call.md#problems
  - name: fires for a stuck learner that replaces a missing voter
    interval: 15s
    input_series:
      - series: 'palisade_voters{job="palisade", instance="n1", core="0"}'
        values: 3x40
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="0"}'
        values: 2x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="unreachable", node="3"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="behind", node="4"}'
        values: 1x40
    alert_rule_test:
      - alertname: PalisadeProblem
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: palisade, reason: behind, node: "4", severity: warning}
            exp_annotations:
              summary: "Node 4 has a problem (behind). Run `palisade status` for details."
              runbook: docs/on-call.md#problems
  - name: fires for the disk of a node that is not scraped
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="not_ready", reason="disk_stalled", node="4"}'
        values: 1x40
    alert_rule_test:
      - alertname: PalisadeProblem
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: palisade, reason: disk_stalled, node: "4", severity: warning}
            exp_annotations:
              summary: "Node 4 has a problem (disk_stalled). Run `palisade status` for details."
              runbook: docs/on-call.md#problems
  - name: fires for a job that is refused once a minute
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="refusing", reason="credentials", node="1"}'
        values: 1 1 stale _ 1 1 stale _ 1 1 stale _ 1 1 stale _ 1 1 stale _ 1 1 stale _
    alert_rule_test:
      - alertname: PalisadeProblem
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: palisade, reason: credentials, node: "1", severity: warning}
            exp_annotations:
              summary: "Node 1 has a problem (credentials). Run `palisade status` for details."
              runbook: docs/on-call.md#problems
  - name: names a node that is cut off, and not the working nodes
    interval: 15s
    input_series:
      - series: 'palisade_voters{job="palisade", instance="n1", core="0"}'
        values: 3x40
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="0"}'
        values: 2x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n1", core="0"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="unreachable", node="3"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="link", node="1", peer="3"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="link", node="3", peer="2"}'
        values: 1x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n3", core="0"}'
        values: 0x40
      - series: 'palisade_problem{job="palisade", instance="n3", core="0", severity="degraded", reason="link", node="3", peer="1"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n3", core="0", severity="not_ready", reason="no_leader", node="3"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n3", core="0", severity="down", reason="no_leader"}'
        values: 1x40
    alert_rule_test:
      - alertname: PalisadeProblem
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: palisade, reason: no_leader, node: "3", severity: warning}
            exp_annotations:
              summary: "Node 3 has a problem (no_leader). Run `palisade status` for details."
              runbook: docs/on-call.md#problems
  - name: is silent for a dead voter, which has its own alert
    interval: 15s
    input_series:
      - series: 'palisade_voters{job="palisade", instance="n1", core="0"}'
        values: 3x40
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="0"}'
        values: 2x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n1", core="0"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="unreachable", node="3"}'
        values: 1x40
    alert_rule_test:
      - {alertname: PalisadeProblem, eval_time: 6m, exp_alerts: []}
  - name: is silent for problems that have their own alert
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="refusing", reason="credentials", node="1"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="restarting", node="2"}'
        values: 1x40
      - series: 'palisade_start_time_seconds{job="palisade", instance="n2"}'
        values: 0+15x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="tokens", node="1"}'
        values: 1x40
      - series: 'palisade_credential_files_refused{job="palisade", instance="n1", files="tokens"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="certificate", node="1"}'
        values: 1x40
      - series: 'palisade_certificate_expires_seconds{job="palisade", instance="n1"}'
        values: 1000x40
      - series: 'palisade_certificate_lifetime_seconds{job="palisade", instance="n1"}'
        values: 9000x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="elections"}'
        values: 1x40
      - series: 'palisade_term{job="palisade", instance="n1", core="0"}'
        values: 1+2x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="overload"}'
        values: 1x40
      - series: 'palisade_requests_total{job="palisade", instance="n1", core="0"}'
        values: 0+9x40
      - series: 'palisade_requests_deferred_total{job="palisade", instance="n1", core="0"}'
        values: 0+5x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="history", node="1"}'
        values: 1x40
      - series: 'palisade_history_dropped_total{job="palisade", instance="n1", core="0"}'
        values: 0+1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="job_failed"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="job_missed"}'
        values: 1x40
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname="PalisadeProblem", alertstate="firing"}[10m])', eval_time: 10m, exp_samples: []}
  - name: each reason has its delay and severity, and fires once for all nodes and shards
    interval: 1m
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="deadlock"}'
        values: 1x31
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="quarantine"}'
        values: 1x31
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="conflict"}'
        values: 1x31
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="possible_deadlock"}'
        values: 1x31
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="job_not_monitored"}'
        values: 1x31
      - series: 'palisade_problem{job="palisade", instance="n2", core="1", severity="warning", reason="quarantine"}'
        values: 1x31
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="settings"}'
        values: 1x31
    promql_expr_test:
      - expr: 'count by (reason, node, severity) (ALERTS{alertstate="firing"})'
        eval_time: 45s
        exp_samples: []
      - expr: 'count by (reason, node, severity) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples:
          - {labels: '{reason="deadlock", severity="warning"}', value: 1}
          - {labels: '{reason="quarantine", severity="critical"}', value: 1}
      - expr: 'count by (reason, node, severity) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{reason="deadlock", severity="warning"}', value: 1}
          - {labels: '{reason="quarantine", severity="critical"}', value: 1}
          - {labels: '{reason="conflict", severity="warning"}', value: 1}
          - {labels: '{reason="possible_deadlock", severity="warning"}', value: 1}
      - expr: 'count by (reason, node, severity) (ALERTS{alertstate="firing"})'
        eval_time: 31m
        exp_samples:
          - {labels: '{reason="deadlock", severity="warning"}', value: 1}
          - {labels: '{reason="quarantine", severity="critical"}', value: 1}
          - {labels: '{reason="conflict", severity="warning"}', value: 1}
          - {labels: '{reason="possible_deadlock", severity="warning"}', value: 1}
          - {labels: '{reason="settings", severity="warning"}', value: 1}
          - {labels: '{reason="job_not_monitored", severity="info"}', value: 1}
  - name: fires for faults that come and go, or that miss scrapes
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="disk_slow", node="1"}'
        values: 1 1 stale _ 1 1 stale _ 1 1 stale _ 1 1 stale _ 1 1 stale _ 1 1 stale _
      - series: 'palisade_problem{job="palisade", instance="n2", core="0", severity="not_ready", reason="behind", node="2"}'
        values: 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="history", node="1"}'
        values: 1x9 stale 1x10
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="disk_full", node="3"}'
        values: 1x20
    promql_expr_test:
      - expr: 'count by (reason) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{labels: '{reason="disk_full"}', value: 1}]
      - expr: 'count by (reason, node, severity) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{reason="disk_slow", node="1", severity="warning"}', value: 1}
          - {labels: '{reason="behind", node="2", severity="warning"}', value: 1}
          - {labels: '{reason="history", node="1", severity="warning"}', value: 1}
          - {labels: '{reason="disk_full", node="3", severity="warning"}', value: 1}
  - name: fires for a node that is not ready, although its certificate already has an alert
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="not_ready", reason="certificate", node="1"}'
        values: 1x24
      - series: 'palisade_certificate_expires_seconds{job="palisade", instance="n1"}'
        values: 0x24
      - series: 'palisade_certificate_lifetime_seconds{job="palisade", instance="n1"}'
        values: 9000x24
    promql_expr_test:
      - expr: 'count by (reason, node, severity) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - {labels: '{reason="certificate", severity="warning"}', value: 1}
          - {labels: '{reason="certificate", node="1", severity="warning"}', value: 1}
  - name: no rule fires for a brief quarantine, one slow write, or waits that keep timing out
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="quarantine"}'
        values: 1x2 stale
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="disk_slow", node="1"}'
        values: 1x2 stale
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="deadlock"}'
        values: 1 1 1 stale 1 1 1 stale 1 1 1 stale 1 1 1 stale 1 1 1 stale 1 1 1 stale 1 1 1 stale
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="possible_deadlock"}'
        values: 1 1 1 stale 1 1 1 stale 1 1 1 stale 1 1 1 stale 1 1 1 stale 1 1 1 stale 1 1 1 stale
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[7m])', eval_time: 7m, exp_samples: []}
  - name: no rule fires for a rolling change of the tokens that takes 20 minutes
    interval: 1m
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="settings"}'
        values: 1x20 stale
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="would_refuse", node="3"}'
        values: 1x20 stale
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[35m])', eval_time: 35m, exp_samples: []}
  - name: no rule fires while five pods get new settings, each down for 20 s with pauses of 30 s
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x7 0x1 1x30
      - series: 'palisade_start_time_seconds{job="palisade", instance="n1"}'
        values: -999x7 stale _x1 140x30
      - series: 'palisade_problem{job="palisade", instance="n2", core="0", severity="degraded", reason="unreachable", node="1"}'
        values: stale _x7 1x1 stale _x30
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 0x7 stale _x1 0x30
      - series: 'palisade_sees_cluster{job="palisade", instance="n1", core="0"}'
        values: 1x7 stale _x1 1x30
      - series: 'palisade_voters{job="palisade", instance="n1", core="0"}'
        values: 5x7 stale _x1 5x30
      - series: 'palisade_voters_up{job="palisade", instance="n1", core="0"}'
        values: 5x7 stale _x1 5x1 4 5x1 4 5x1 4x1 5x1 4 5x17
      - series: 'up{job="palisade", instance="n2"}'
        values: 1x11 0 1x27
      - series: 'palisade_start_time_seconds{job="palisade", instance="n2"}'
        values: -999x11 stale 190x27
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="unreachable", node="2"}'
        values: stale _x11 1 stale _x27
      - series: 'palisade_leads{job="palisade", instance="n2", core="0"}'
        values: 0x11 stale 0x27
      - series: 'palisade_sees_cluster{job="palisade", instance="n2", core="0"}'
        values: 1x11 stale 1x27
      - series: 'palisade_voters{job="palisade", instance="n2", core="0"}'
        values: 5x11 stale 5x27
      - series: 'palisade_voters_up{job="palisade", instance="n2", core="0"}'
        values: 5x7 4x1 5x1 stale 5x1 4 5x1 4x1 5x1 4 5x17
      - series: 'up{job="palisade", instance="n3"}'
        values: 1x14 0 1x24
      - series: 'palisade_start_time_seconds{job="palisade", instance="n3"}'
        values: -999x14 stale 240x24
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="unreachable", node="3"}'
        values: stale _x14 1 stale _x24
      - series: 'up{job="palisade", instance="n4"}'
        values: 1x17 0x1 1x20
      - series: 'palisade_start_time_seconds{job="palisade", instance="n4"}'
        values: -999x17 stale _x1 290x20
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="unreachable", node="4"}'
        values: stale _x17 1x1 stale _x20
      - series: 'up{job="palisade", instance="n5"}'
        values: 1x21 0 1x17
      - series: 'palisade_start_time_seconds{job="palisade", instance="n5"}'
        values: -999x21 stale 340x17
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="degraded", reason="unreachable", node="5"}'
        values: stale _x21 1 stale _x17
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="warning", reason="settings"}'
        values: _x10 1x12 stale
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[10m])', eval_time: 10m, exp_samples: []}
  - name: blames only the dead node if each target has its own label `node`
    interval: 15s
    input_series:
      - series: 'palisade_problem{job="palisade", instance="n1", node="m1", core="0", severity="degraded", reason="unreachable", exported_node="3"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", node="m1", core="0", severity="degraded", reason="link", exported_node="1", peer="3"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n2", node="m2", core="0", severity="degraded", reason="unreachable", exported_node="3"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n2", node="m2", core="0", severity="degraded", reason="link", exported_node="2", peer="3"}'
        values: 1x40
    alert_rule_test:
      - alertname: PalisadeProblem
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: palisade, reason: unreachable, node: "3", severity: warning}
            exp_annotations:
              summary: "Node 3 has a problem (unreachable). Run `palisade status` for details."
              runbook: docs/on-call.md#problems
