rule_files: [../../packaging/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: fires when the leader has lost its quorum
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x40
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 1x20
      - series: 'palisade_cluster_ready{job="palisade", instance="n1"}'
        values: 1x7 0x12
    alert_rule_test:
      - alertname: PalisadeCannotLock
        eval_time: 2m45s
        exp_alerts:
          - exp_labels: {job: palisade, core: "0", severity: critical}
            exp_annotations:
              summary: Shard 0 has no working leader, so none of its keys can be locked.
              runbook: docs/on-call.md#nothing-can-be-locked
  - name: fires for a shard without a leader, and not for the one that serves
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x40
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 1x20
      - series: 'palisade_cluster_ready{job="palisade", instance="n1"}'
        values: 0x20
      - series: 'palisade_leads{job="palisade", instance="n1", core="1"}'
        values: 0x20
      - series: 'palisade_shard_ready{job="palisade", instance="n1", core="0"}'
        values: 1x20
      - series: 'palisade_shard_ready{job="palisade", instance="n1", core="1"}'
        values: 0x20
    alert_rule_test:
      - alertname: PalisadeCannotLock
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: palisade, core: "1", severity: critical}
            exp_annotations:
              summary: Shard 1 has no working leader, so none of its keys can be locked.
              runbook: docs/on-call.md#nothing-can-be-locked
  - name: fires when a leader serves only now and then
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x40
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 0 0 0 1 0 0 0 1 0 0 0 1 0 0 0 1 0 0 0 1
      - series: 'palisade_cluster_ready{job="palisade", instance="n1"}'
        values: 1x20
    alert_rule_test:
      - alertname: PalisadeCannotLock
        eval_time: 4m45s
        exp_alerts:
          - exp_labels: {job: palisade, core: "0", severity: critical}
            exp_annotations:
              summary: Shard 0 has no working leader, so none of its keys can be locked.
              runbook: docs/on-call.md#nothing-can-be-locked
  - name: fires when no node answers
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x3 0x36
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 1x3 stale
      - series: 'palisade_cluster_ready{job="palisade", instance="n1"}'
        values: 1x3 stale
    alert_rule_test:
      - alertname: PalisadeCannotLock
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: palisade, core: "0", severity: critical}
            exp_annotations:
              summary: Shard 0 has no working leader, so none of its keys can be locked.
              runbook: docs/on-call.md#nothing-can-be-locked
  - name: is silent for a failover
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x40
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 1x7 0 1x11
      - series: 'palisade_cluster_ready{job="palisade", instance="n1"}'
        values: 1x20
    alert_rule_test:
      - {alertname: PalisadeCannotLock, eval_time: 2m15s, exp_alerts: []}
      - {alertname: PalisadeCannotLock, eval_time: 2m45s, exp_alerts: []}
  - name: is silent for a cluster that is no longer scraped
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x3 stale
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 1x3 stale
      - series: 'palisade_cluster_ready{job="palisade", instance="n1"}'
        values: 1x3 stale
    alert_rule_test:
      - {alertname: PalisadeCannotLock, eval_time: 9m, exp_alerts: []}
  - name: is silent when a new cluster's follower is scraped before its leader
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x20
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 0x20
      - series: 'palisade_cluster_ready{job="palisade", instance="n1"}'
        values: 1x20
      - series: 'palisade_leads{job="palisade", instance="n2", core="0"}'
        values: _ 1x19
      - series: 'palisade_cluster_ready{job="palisade", instance="n2"}'
        values: _ 1x19
    alert_rule_test:
      - {alertname: PalisadeCannotLock, eval_time: 15s, exp_alerts: []}
      - {alertname: PalisadeCannotLock, eval_time: 1m15s, exp_alerts: []}
  - name: is silent when the leader is not scraped, even if another node is cut off
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x40
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 0x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n1", core="0"}'
        values: 1x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n3", core="0"}'
        values: 0x40
      - series: 'palisade_problem{job="palisade", instance="n3", core="0", severity="down", reason="no_leader"}'
        values: 1x40
    alert_rule_test:
      - {alertname: PalisadeCannotLock, eval_time: 5m, exp_alerts: []}
  - name: fires when a leader that is not scraped reports an outage
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x40
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 0x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n1", core="0"}'
        values: 1x40
      - series: 'palisade_problem{job="palisade", instance="n1", core="0", severity="down", reason="disk_full"}'
        values: 1x40
    alert_rule_test:
      - alertname: PalisadeCannotLock
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: palisade, core: "0", severity: critical}
            exp_annotations:
              summary: "Shard 0 has no working leader, so none of its keys can be locked."
              runbook: docs/on-call.md#nothing-can-be-locked
  - name: fires when the followers lose a leader that is not scraped
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x40
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 0x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n1", core="0"}'
        values: 1x7 0x30
    alert_rule_test:
      - alertname: PalisadeCannotLock
        eval_time: 2m45s
        exp_alerts:
          - exp_labels: {job: palisade, core: "0", severity: critical}
            exp_annotations:
              summary: "Shard 0 has no working leader, so none of its keys can be locked."
              runbook: docs/on-call.md#nothing-can-be-locked
  - name: fires when a leader of 0.1.3 reports an outage that its followers do not list
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x40
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 0x40
      - series: 'palisade_sees_cluster{job="palisade", instance="n1", core="0"}'
        values: 1x40
      - series: 'palisade_leads{job="palisade", instance="n2", core="0"}'
        values: 1x40
      - series: 'palisade_cluster_ready{job="palisade", instance="n2"}'
        values: 0x40
    alert_rule_test:
      - alertname: PalisadeCannotLock
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: palisade, core: "0", severity: critical}
            exp_annotations:
              summary: "Shard 0 has no working leader, so none of its keys can be locked."
              runbook: docs/on-call.md#nothing-can-be-locked
  - name: fires when all nodes that saw the cluster are down
    interval: 15s
    input_series:
      - series: 'up{job="palisade", instance="n1"}'
        values: 1x7 0x30
      - series: 'palisade_leads{job="palisade", instance="n1", core="0"}'
        values: 0x7 stale
      - series: 'palisade_sees_cluster{job="palisade", instance="n1", core="0"}'
        values: 1x7 stale
    alert_rule_test:
      - alertname: PalisadeCannotLock
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: palisade, core: "0", severity: critical}
            exp_annotations:
              summary: "Shard 0 has no working leader, so none of its keys can be locked."
              runbook: docs/on-call.md#nothing-can-be-locked
