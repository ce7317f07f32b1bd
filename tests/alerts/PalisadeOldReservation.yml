rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - name: fires once after a day, in any shard
    interval: 1m
    input_series:
      - {series: 'palisade_oldest_reservation_seconds{job="a", instance="1", core="0"}', values: 0x2}
      - {series: 'palisade_oldest_reservation_seconds{job="a", instance="1", core="1"}', values: 90000x2}
      - {series: 'palisade_oldest_reservation_seconds{job="a", instance="2", core="1"}', values: 90000x2}
    alert_rule_test:
      - alertname: PalisadeOldReservation
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: a, severity: warning}
            exp_annotations:
              summary: A lock has been reserved for 1d 1h 0m 0s, and the reservation has no end.
              runbook: docs/on-call.md#a-reservation-is-old
  - name: is silent over a night
    interval: 1m
    input_series:
      - {series: 'palisade_oldest_reservation_seconds{job="a", instance="1", core="0"}', values: 57600x2}
    alert_rule_test:
      - {alertname: PalisadeOldReservation, eval_time: 2m, exp_alerts: []}
