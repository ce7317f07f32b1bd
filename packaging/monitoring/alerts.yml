# Alerts for Palisade. Each rule's `runbook` is a section of the manual, which is in /usr/share/doc/palisade.
# The label `core` is the shard. Nodes hold copies of the same state, and each shard holds a part of that state.
# The `for` timer resets whenever a condition clears, so the rules for intermittent faults use a time range.
groups:
  - name: palisade
    rules:
      # If a target has its own label `node`, Prometheus renames Palisade's label to `exported_node`, and a problem of
      # the whole cluster gets only the target's label. Here `node` is again the node's number, or empty.
      - record: palisade:reported_problem
        expr: >-
          max by (job, instance, core, severity, reason, node, peer) (label_replace(
          palisade_problem{exported_node!=""} or palisade_problem{node!~"[0-9]*"}
          or (palisade_problem and on (job, instance, node) up), "node", "$1", "exported_node", "(.*)")
          or (palisade_problem{exported_node="", node=~"[0-9]*"} unless on (job, instance, node) up))

      # The cluster's list of problems. A node that is cut off has lost all its links, which says nothing about the
      # other nodes. So that node's view of the others is left out, and so are the links of an unreachable node.
      - record: palisade:problem
        expr: >-
          max by (job, severity, reason, node, peer) (palisade:reported_problem
          unless (palisade:reported_problem{reason=~"link|unreachable|elections"}
          and on (job, instance, core) palisade_sees_cluster == 0)
          unless (palisade:reported_problem{reason="link"}
          and on (job, instance, core, node) palisade:reported_problem{reason="unreachable"})
          unless on (job, instance, core, peer)
          label_replace(palisade:reported_problem{reason="unreachable", node!="", peer=""},
          "peer", "$1", "node", "(.*)"))

      # The leader's count, or else the count of the node that hears the most voters.
      - record: palisade:voters_missing
        expr: >-
          max by (job) (min by (job, core)
          (palisade_voters - palisade_voters_up and (palisade_sees_cluster or palisade_leads) == 1)
          or min by (job, core) ((palisade_voters > 0) - palisade_voters_up))

      # The offset gives a new target, such as a pod with a new address, a minute to start.
      - alert: PalisadeNodeDown
        expr: avg_over_time(up{job=~"palisade.*"}[2m]) < 0.5 and up and up offset 1m
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook: docs/on-call.md#a-node-is-down

      # Only a node's peers list its restarts, so the list misses a single node, and nodes that crash together.
      - alert: PalisadeNodeRestarting
        expr: changes(palisade_start_time_seconds[15m]) > 3
        labels: {severity: warning, reason: restarting}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 15 minutes."
          runbook: docs/on-call.md#a-node-is-down

      # Without targets, no other rule can fire.
      - alert: PalisadeNotScraped
        expr: count by (job) (count_over_time(up{job=~"palisade.*"}[1d])) unless on (job) up
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The Prometheus job {{ $labels.job }} no longer has any targets."
          runbook: docs/on-call.md#a-node-is-down

      # A rolling restart looks like a voter that comes and goes, so the time range does not apply after a start.
      - alert: PalisadeVoterMissing
        expr: >-
          palisade:voters_missing > 0
          or (max_over_time(palisade:voters_missing[1m]) > 0 unless on (job) time() - palisade_start_time_seconds < 120)
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Voters that are down or lagging: {{ $value }}. Do not restart another node."
          runbook: docs/on-call.md#a-node-is-down

      # Fires for each shard seen in the last day, unless a leader served it for most of the last minute.
      # If the leader is not scraped, the followers' list of problems decides. Nodes of 0.1.3 have no such list.
      # The offset skips a new cluster's first minute, in which a follower may be scraped before the leader.
      - alert: PalisadeCannotLock
        expr: >-
          count by (job, core) (count_over_time(palisade_leads[1d] offset 1m)) and on (job) up
          unless avg_over_time((max by (job, core) ((palisade_leads == 1) * palisade_shard_ready
          or (palisade_leads == 1) * on (job, instance) group_left () palisade_cluster_ready)
          or max by (job, core) (palisade_sees_cluster unless on (job, instance, core) palisade_problem{severity="down"}
          or 0 * palisade_leads))[1m:]) > 0.5
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "Shard {{ $labels.core }} has no working leader, so none of its keys can be locked."
          runbook: docs/on-call.md#nothing-can-be-locked

      # Refused credentials stay on the list for 30 s. Keep `for` longer, so that one mistyped token does not alert.
      - alert: PalisadeClientsRefused
        expr: max by (job, reason, node) (palisade:problem{severity="refusing"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ with $labels.node }}Node {{ . }}{{ else }}The cluster{{ end }} is refusing clients
            ({{ $labels.reason }}). Run `palisade status` for details.
          runbook: docs/on-call.md#problems

      - alert: PalisadeProxyTrouble
        expr: avg_over_time(palisade_proxy_ready[1m]) < 0.5 and palisade_proxy_ready
        for: 1m
        labels: {severity: critical, reason: not_ready}
        annotations:
          summary: "The proxy {{ $labels.instance }} cannot use the cluster. See the proxy's /readyz for the cause."
          runbook: docs/on-call.md#problems

      # Fires for three days. The node stores the time of the damage on disk, so a restart does not clear the alert.
      - alert: PalisadeDiskDamaged
        expr: >-
          time() - max by (job, instance) (max_over_time(palisade_disk_damage_timestamp_seconds[5m]) > 0)
          < 3 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} returned damaged data {{ $value | humanizeDuration }} ago."
          runbook: docs/on-call.md#a-disk-is-full-slow-or-damaged

      # Set the threshold above the duration of your longest job. Election candidates do not count as waiters.
      - alert: PalisadeLongWait
        expr: max by (job) (palisade_longest_wait_seconds) > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A client has been waiting for a lock for {{ $value | humanizeDuration }}."
          runbook: docs/on-call.md#a-job-or-a-lock-is-stuck

      # Keep `for` longer than the delay between attempts. Fires until the failed slot or a newer slot succeeds.
      # An alert without a key counts the jobs that have no series.
      - alert: PalisadeJobFailed
        expr: >-
          max by (job, key) (palisade_job_failed) == 1
          or max by (job) (sum by (job, instance) (palisade_jobs_failed) - (sum by (job, instance)
          (palisade_job_failed) or 0 * sum by (job, instance) (palisade_jobs_failed))) > 0
        for: 15m
        labels:
          severity: "{{ if $labels.key }}critical{{ else }}warning{{ end }}"
        annotations:
          summary: >-
            {{ if $labels.key }}The job {{ $labels.key }} has failed, and has not succeeded since.{{ else }}Other jobs
            that have failed: {{ $value }}. Run `palisade jobs` to find them.{{ end }}
          runbook: docs/on-call.md#a-job-has-failed-or-has-not-run

      # Fires until the missed slot or a newer slot starts. An alert without a key counts the jobs that have no series.
      - alert: PalisadeJobMissed
        expr: >-
          max by (job, key) (palisade_job_missed) == 1
          or max by (job) (palisade_jobs_missed - on (job, instance) (count by (job, instance) (palisade_job_missed)
          or 0 * max by (job, instance) (palisade_jobs_missed))) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $labels.key }}The job {{ $labels.key }} was due, but no host has started it.{{ else }}Other jobs that
            were due but not started: {{ $value }}. Run `palisade jobs` to find them.{{ end }}
          runbook: docs/on-call.md#a-job-has-failed-or-has-not-run

      # A place whose work keeps failing has an owner for a moment at each attempt.
      - alert: PalisadeUnassignedPlaces
        expr: sum by (job) (max by (job, core) (max_over_time(palisade_places_unassigned[90s]))) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} places of shared pools have no owner."
          runbook: docs/on-call.md#partitions-have-no-owner

      - alert: PalisadeOldReservation
        expr: max by (job) (palisade_oldest_reservation_seconds) > 86400
        labels: {severity: warning}
        annotations:
          summary: "A lock has been reserved for {{ $value | humanizeDuration }}, and the reservation has no end."
          runbook: docs/on-call.md#a-reservation-is-old

      - alert: PalisadeOutOfService
        expr: max by (job) (palisade_out_of_service_seconds) > 3 * 86400
        labels: {severity: info}
        annotations:
          summary: "A job has been paused, or a pool place has been drained, for {{ $value | humanizeDuration }}."
          runbook: docs/on-call.md#take-a-gpu-or-a-job-out-of-service

      - alert: PalisadeRequestsRefused
        expr: >-
          sum by (job) (rate(palisade_requests_turned_away_total[5m])
          + rate(palisade_clients_told_to_come_again_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The cluster keeps rejecting requests or clients."
          runbook: docs/on-call.md#requests-are-refused-or-slow

      # A leader at capacity defers requests before it rejects any. A burst may do that too, but not for ten minutes.
      - alert: PalisadeRequestsRefused
        expr: >-
          max by (job) (sum by (job, core) (rate(palisade_requests_deferred_total[5m]))
          / (sum by (job, core) (rate(palisade_requests_total[5m])) > 0)) > 0.1
        for: 10m
        labels: {severity: warning, reason: overload}
        annotations:
          summary: "A leader is at capacity, and keeps deferring {{ $value | humanizePercentage }} of its requests."
          runbook: docs/on-call.md#requests-are-refused-or-slow

      # A target may have its own labels `account` and `kind`.
      - alert: PalisadeQuotaNearlyUsed
        expr: >-
          max by (job, kind, account, quota) (label_replace(label_replace(
          palisade_account_used / (palisade_account_quota > 0),
          "account", "$1", "exported_account", "(.+)"), "kind", "$1", "exported_kind", "(.+)")) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            The {{ $labels.kind }} {{ $labels.account }} uses {{ $value | humanizePercentage }} of its quota of
            {{ $labels.quota }}.
          runbook: docs/on-call.md#requests-are-refused-or-slow

      - alert: PalisadeExpiryLate
        expr: max by (job) (max_over_time(palisade_expiry_lag_seconds[1m])) > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Sessions are expiring {{ $value | humanizeDuration }} late, so their locks are released late."
          runbook: docs/on-call.md#requests-are-refused-or-slow

      # The list has only elections in quick succession. This rule also finds one election a minute.
      # Each election raises the term. Unlike a counter, the term persists across restarts.
      - alert: PalisadeLeaderUnstable
        expr: >-
          max by (job) (max by (job, core) (palisade_term)
          - min_over_time(max by (job, core) (palisade_term > 0)[15m:])) > 10
        labels: {severity: warning, reason: elections}
        annotations:
          summary: "The leader keeps changing."
          runbook: docs/on-call.md#the-leader-keeps-changing

      # The list misses a disk that is too slow only between two scrapes.
      - alert: PalisadeHistoryStopped
        expr: max by (job, instance) (increase(palisade_history_dropped_total[3m])) > 0
        for: 5m
        labels: {severity: warning, reason: history}
        annotations:
          summary: "The disk of {{ $labels.instance }} is too slow to record who holds locks."
          runbook: docs/on-call.md#a-node-records-no-history

      - alert: PalisadeCertificateExpiring
        expr: palisade_certificate_expires_seconds < clamp_max(palisade_certificate_lifetime_seconds / 5, 14 * 86400)
        for: 5m
        labels: {severity: warning, reason: certificate}
        annotations:
          summary: >-
            Certificate {{ or $labels.exported_name $labels.name }} on {{ $labels.instance }} expires in
            {{ $value | humanizeDuration }}.
          runbook: docs/on-call.md#a-certificate-ends-or-is-refused

      - alert: PalisadeCredentialsRefused
        expr: last_over_time(palisade_credential_files_refused[5m]) == 1
        for: 2m
        labels:
          severity: warning
          reason: '{{ if eq $labels.files "tokens" }}tokens{{ else }}certificate{{ end }}'
        annotations:
          summary: "{{ $labels.instance }} cannot use its new {{ $labels.files }}."
          runbook: docs/on-call.md#a-certificate-ends-or-is-refused

      # A new process may have lost lines before its first scrape.
      - alert: PalisadeLogLinesLost
        expr: >-
          increase(palisade_stderr_lines_lost_total[15m]) > 0
          or palisade_stderr_lines_lost_total > 0 and time() - palisade_start_time_seconds < 900
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping log lines because its stderr is not being read."
          runbook: docs/on-call.md#log-lines-are-lost

      # The problems that no rule above reports, including reasons that later releases add. An alert with the label
      # `reason` stands in for that reason, so keep these rules last. Brief refusals never get beyond pending above.
      - record: palisade:other_problem
        expr: >-
          max by (job, reason, node, peer) (palisade:problem{severity!="down", reason!~"job_failed|job_missed"}
          unless (palisade:problem{severity!~"warning|not_ready",
          reason=~"unreachable|behind|degraded|starting|repair|no_leader"} and on (job) palisade:voters_missing > 0)
          unless (palisade:problem{severity!="not_ready"} and on (job, reason) (ALERTS{alertname!="PalisadeProblem"}
          unless ALERTS{alertname="PalisadeClientsRefused", alertstate="pending"})))

      # One alert, with three delays. First, what stays blocked until an operator acts.
      - alert: PalisadeProblem
        expr: palisade:other_problem{reason=~"deadlock|quarantine|disk_full"}
        for: 1m
        labels:
          severity: '{{ if eq $labels.reason "quarantine" }}critical{{ else }}warning{{ end }}'
        annotations:
          summary: &problem >-
            {{ if $labels.peer }}The link between nodes {{ $labels.node }} and {{ $labels.peer }}
            {{- else if $labels.node }}Node {{ $labels.node }}{{ else }}The cluster{{ end }} has a problem
            ({{ $labels.reason }}). Run `palisade status` for details.
          runbook: docs/on-call.md#problems

      # Keep `for` longer than a rolling change of the settings takes.
      - alert: PalisadeProblem
        expr: max_over_time(palisade:other_problem{reason=~"settings|would_refuse|job_not_monitored"}[1m])
        for: 30m
        labels:
          severity: '{{ if eq $labels.reason "job_not_monitored" }}info{{ else }}warning{{ end }}'
        annotations:
          summary: *problem
          runbook: docs/on-call.md#problems

      # All other reasons. A possible deadlock that comes and goes is only a slow holder, so it has no time range.
      - alert: PalisadeProblem
        expr: >-
          palisade:other_problem{reason="possible_deadlock"} or max_over_time(palisade:other_problem
          {reason!~"possible_deadlock|deadlock|quarantine|disk_full|settings|would_refuse|job_not_monitored"}[1m])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: *problem
          runbook: docs/on-call.md#problems
