rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires after five minutes, and counts each shard once
    interval: 1m
    input_series:
      - {series: 'palisade_places_unassigned{job="a", instance="1", core="0"}', values: 3x10}
      - {series: 'palisade_places_unassigned{job="a", instance="2", core="0"}', values: 3x10}
      - {series: 'palisade_places_unassigned{job="a", instance="1", core="1"}', values: 4x10}
    alert_rule_test:
      - alertname: PalisadeUnassignedPlaces
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: a, severity: warning}
            exp_annotations:
              summary: 7 places of shared pools have no owner.
              runbook: docs/on-call.md#partitions-have-no-owner
  - name: fires although a failing place is taken for a moment
    interval: 1m
    input_series:
      - {series: 'palisade_places_unassigned{job="a", instance="1", core="0"}', values: 1 1 0 1 0 1 1}
    alert_rule_test:
      - alertname: PalisadeUnassignedPlaces
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: a, severity: warning}
            exp_annotations:
              summary: 1 places of shared pools have no owner.
              runbook: docs/on-call.md#partitions-have-no-owner
  - name: is silent while places move
    interval: 1m
    input_series:
      - {series: 'palisade_places_unassigned{job="a", instance="1", core="0"}', values: 0 15 15 0 0 15 15 0}
    alert_rule_test:
      - {alertname: PalisadeUnassignedPlaces, eval_time: 6m, exp_alerts: []}
