# Alerts for Spex. Prometheus reads this file as it is: rule_files: [rules.yaml].
# docs/monitoring.md says what to do about each.
groups:
  - name: spex
    rules:
      - alert: SpexNodeDown
        expr: up{job=~".*spex.*"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Spex: {{ $labels.instance }} has not responded for 10 minutes"
      - alert: SpexGroupWithoutLeader
        expr: max by (group) (spex_group_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Spex: no node knows a leader of group {{ $labels.group }}, so its instances take no steps"
      - alert: SpexReplicaHalted
        expr: spex_group_halted == 1
        labels: {severity: critical}
        annotations:
          summary: "Spex: the replica of group {{ $labels.group }} on {{ $labels.instance }} has stopped permanently"
      - alert: SpexReplicaLags
        expr: spex_group_lag_entries > 5000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Spex: the replica of group {{ $labels.group }} on {{ $labels.instance }} is {{ $value }} entries behind"
      - alert: SpexDiskLow
        expr: spex_disk_level > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Spex: the disk of {{ $labels.instance }} is nearly full"
      - alert: SpexMemoryLow
        expr: spex_memory_level > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Spex: {{ $labels.instance }} is nearly out of memory, and refuses new instances soon"
      - alert: SpexSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(spex_log_sync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Spex: one of 100 syncs on {{ $labels.instance }} takes more than {{ $value | humanizeDuration }}"
      - alert: SpexCallsFail
        # Streams fail whenever their node stops, and clients continue elsewhere: so only calls with one answer count.
        expr: |
          sum(rate(spex_api_requests_total{code=~"Internal|Unavailable|DeadlineExceeded", method!~".*(Watch|Stream|Calls)"}[5m]))
            / sum(rate(spex_api_requests_total{method!~".*(Watch|Stream|Calls)"}[5m])) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Spex: {{ $value | humanizePercentage }} of the calls fail"
      - alert: SpexVerdictsWait
        expr: sum(spex_steps_awaiting_verdict) > 100 and deriv(sum(spex_steps_awaiting_verdict)[15m:1m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Spex: {{ $value }} steps wait for their verdicts, and they become more"
      - alert: SpexClockOff
        expr: abs(spex_clock_offset_seconds) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Spex: the clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
      - alert: SpexReplicaAway
        expr: count by (group) (spex_group_has_leader == 1) < max by (group) (spex_group_voters)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Spex: only {{ $value }} replicas of group {{ $labels.group }} are there, so it survives fewer failures"
      - alert: SpexCertificateEnds
        expr: spex_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        labels: {severity: warning}
        annotations:
          summary: "Spex: a certificate of {{ $labels.instance }} for {{ $labels.callers }} ends in {{ $value | humanizeDuration }}"
      - alert: SpexNotificationsWait
        expr: spex_notifications_delay_seconds > 900
        labels: {severity: warning}
        annotations:
          summary: "Spex: messages about deviations and timeouts do not reach their receiver from {{ $labels.instance }}"
      - alert: SpexBackupOld
        # Twice the time between backups, here a day. A cluster without any backup has no such metric.
        expr: time() - max(spex_backup_last_success_timestamp_seconds) > 2 * 86400
        labels: {severity: warning}
        annotations:
          summary: "Spex: the last complete backup is {{ $value | humanizeDuration }} old"
      - alert: SpexDeviations
        expr: max by (namespace, specification) (spex_deviations) > 0
        labels: {severity: info}
        annotations:
          summary: "Spex: {{ $labels.specification }} deviates in {{ $value }} ways that nobody has reviewed"
          command: "spex deviations --namespace {{ $labels.namespace }} --spec {{ $labels.specification }}"
      - alert: SpexForbiddenSteps
        # In the last half hour, and also in the day before it. Unlike SpexDeviations, a rejection does not end it.
        expr: |
          sum by (namespace, specification) (increase(spex_steps_total{conformance="forbidden"}[30m])) > 0
            and sum by (namespace, specification) (increase(spex_steps_total{conformance="forbidden"}[1d] offset 30m)) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Spex: instances of {{ $labels.specification }} keep taking forbidden steps"
      - alert: SpexStepsLost
        expr: sum by (namespace, specification) (increase(spex_steps_lost_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Spex: held steps of {{ $labels.specification }} could not be applied"
      - alert: SpexSpecificationSilent
        # For a day, or for an hour if that hour was busy a day ago. Adapt the times to workflows that rest for longer.
        expr: |
          time() - max by (namespace, specification) (spex_last_step_timestamp_seconds) > 86400
            or (time() - max by (namespace, specification) (spex_last_step_timestamp_seconds) > 3600
              and sum by (namespace, specification) (increase(spex_steps_total[1h] offset 1d)) > 100)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Spex: {{ $labels.specification }} has had no step for {{ $value | humanizeDuration }}"
