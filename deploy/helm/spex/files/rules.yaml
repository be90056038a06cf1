# Alerts for Spex. Prometheus reads this file as it is: rule_files: [rules.yaml].
# docs/monitoring.md#alerts has the setup. The annotations description and runbook_url say what to do about an alert.
#
# The labels cluster, job and namespace of the targets tell clusters apart; one of them is enough. If the targets have a
# namespace, Prometheus calls that of a specification exported_namespace.
#
# A metric that only a leader reports is absent during a failover, and the new leader's first count may lack a shard. So the rules
# read such a metric over two minutes: an alert neither ends nor begins anew, and it ends two minutes after its cause.
groups:
  - name: spex
    rules:
      - alert: SpexClusterDown
        expr: max by (cluster, job, namespace) (up{job=~".*spex.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Spex: no node of the cluster responds"
          description: "Start the nodes with their data directories. If all their disks are lost, restore a backup."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-node-is-down-or-not-ready
      - alert: SpexNoTargets
        # A cluster had targets within a day and has none now, or there is no cluster at all.
        expr: |
          (group by (cluster, job, namespace) (last_over_time(up{job=~".*spex.*"}[1d]))
              unless group by (cluster, job, namespace) (up{job=~".*spex.*"}))
            or on () (absent(up{job=~".*spex.*"}) unless on () spex_group_has_leader)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Spex: Prometheus finds no node of the cluster"
          description: "Check the pods and the service discovery of Prometheus. If you have removed the cluster, silence this alert."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/monitoring.md#alerts
      - alert: SpexClusterNotFormed
        expr: max by (cluster, job, namespace) (spex_node_in_cluster) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Spex: nodes run, but none has found its cluster"
          description: "The server logs say how many nodes are missing. Start them, and check --join."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-node-is-down-or-not-ready
      - alert: SpexRestorePending
        expr: max by (cluster, job, namespace) (spex_restore_pending) == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Spex: the cluster has refused programs for 15 minutes, and waits for a restore to finish"
          description: "Run 'spex restore', or run it again if it has failed. The cluster refuses clients until the restore has ended."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#2-restore
      - alert: SpexNodeDown
        expr: up{job=~".*spex.*"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Spex: {{ $labels.instance }} has not responded for 10 minutes"
          description: "Restart the node with its data directory. If its disk is lost, replace the node."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-node-is-down-or-not-ready
      - alert: SpexGroupWithoutLeader
        expr: max by (cluster, job, namespace, group) (spex_group_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Spex: no node knows a leader of group {{ $labels.group }}, so its instances take no steps"
          description: >-
            Start the nodes that are down, and check the connections between the others. Recover the group only if most of its disks are
            lost for good.
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#requests-fail
      - alert: SpexShardsMissing
        # Nobody reports that a shard has no leader when all its replicas are gone. The 1 is the catalog.
        expr: |
          max by (cluster, job, namespace) (spex_shards) + 1
            - count by (cluster, job, namespace) (group by (cluster, job, namespace, group) (spex_group_has_leader)) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Spex: no replica of {{ $value }} of the shards responds, so their instances take no steps"
          description: "Start the nodes that 'spex cluster status' names. If all nodes run, check that Prometheus scrapes each one."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#requests-fail
      - alert: SpexReplicaHalted
        expr: spex_group_halted == 1
        labels: {severity: critical}
        annotations:
          summary: "Spex: the replica of group {{ $labels.group }} on {{ $labels.instance }} has stopped permanently"
          description: "Read the server log. If it names an unknown entry, upgrade the node. If it reports damage, check the disk."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-replica-has-halted
      - alert: SpexReplicaStalled
        expr: spex_group_stalled == 1
        labels: {severity: critical}
        annotations:
          summary: "Spex: the replica of group {{ $labels.group }} on {{ $labels.instance }} applies nothing"
          description: "'spex cluster status' and the server log say what it waits for. Restart no other node meanwhile."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-replica-applies-nothing
      - alert: SpexReplicaLags
        # Far behind, or behind what another replica had two minutes ago. The second also holds when the leader cannot be asked.
        expr: |
          spex_group_lag_entries > 5000
            or max by (cluster, job, namespace, group) (spex_group_applied_index offset 2m)
              - on (cluster, job, namespace, group) group_right () spex_group_applied_index > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Spex: the replica of group {{ $labels.group }} on {{ $labels.instance }} is {{ $value }} entries behind"
          description: "Check the node's CPU, disk and network."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#requests-are-slow
      - alert: SpexDiskLow
        expr: spex_disk_level > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Spex: the disk of {{ $labels.instance }} is nearly full"
          description: "Enlarge the disk, delete instances, or replace the node."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-disk-is-full
      - alert: SpexMemoryLow
        expr: spex_memory_level > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Spex: {{ $labels.instance }} is nearly out of memory, and refuses new instances soon"
          description: "Restart the node with more memory or a smaller --instance-cache."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#memory-is-low
      - alert: SpexSlowDisk
        expr: histogram_quantile(0.99, sum by (cluster, job, namespace, instance, le) (rate(spex_log_sync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Spex: one of 100 syncs on {{ $labels.instance }} takes more than {{ $value | humanizeDuration }}"
          description: "Give Spex a disk of its own. Every step waits for an fsync."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#requests-are-slow
      - alert: SpexCallsFail
        # Streams fail whenever their node stops, and clients continue elsewhere: so only calls with one response count.
        expr: |
          sum by (cluster, job, namespace) (rate(spex_api_requests_total{code=~"Internal|Unavailable|DeadlineExceeded|Unauthenticated", method!~".*(Watch|Stream|Calls)"}[5m]))
            / sum by (cluster, job, namespace) (rate(spex_api_requests_total{method!~".*(Watch|Stream|Calls)"}[5m])) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Spex: {{ $value | humanizePercentage }} of the calls fail"
          description: >-
            Run 'spex cluster status', and read the server log. The metric of this alert has the method and the code of the failed
            calls.
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#requests-fail
      - alert: SpexCallersRefused
        # A program whose steps wait for a valid token tries too rarely for SpexCallsFail.
        expr: sum by (cluster, job, namespace, code) (rate(spex_api_requests_total{code=~"Unauthenticated|PermissionDenied"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Spex: calls have been refused with {{ $labels.code }} for 15 minutes"
          description: "Find the caller in the server log, and give it a valid token with the role that it needs."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/security.md#authentication-and-roles
      - alert: SpexVerdictsWait
        expr: |
          sum by (cluster, job, namespace) (max by (cluster, job, namespace, group) (last_over_time(spex_steps_awaiting_verdict[2m]))) > 100
            and deriv(sum by (cluster, job, namespace) (max by (cluster, job, namespace, group) (last_over_time(spex_steps_awaiting_verdict[2m])))[15m:1m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Spex: {{ $value }} steps wait for their verdicts, and they become more"
          description: "Check whether a learned model is too large for the rate of steps."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/models.md#learn-and-seal-a-model
      - alert: SpexClockOff
        expr: abs(spex_clock_offset_seconds) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Spex: the clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: "Repair the machine's time synchronisation. Until then, the shards that this node leads report no timeouts."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-clock-is-wrong
      - alert: SpexLogTimeAhead
        expr: max by (cluster, job, namespace) (spex_log_time_ahead_seconds) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Spex: the time in the Raft log is {{ $value | humanizeDuration }} ahead of the clocks, so no deadline passes and writes may fail"
          description: >-
            The clocks were ahead for a while. Check that they are right. Then wait, or restore a backup into a new cluster with
            --reset-time.
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#the-time-in-the-raft-log-is-ahead
      - alert: SpexReplicaAway
        expr: |
          count by (cluster, job, namespace, group) (max_over_time(spex_group_has_leader[2m]) == 1)
            < max by (cluster, job, namespace, group) (max_over_time(spex_group_voters[2m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Spex: only {{ $value }} replicas of group {{ $labels.group }} are there, so it survives fewer failures"
          description: "Start the node that 'spex cluster status' names. If its disk is lost, replace the node."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-node-is-down-or-not-ready
      - alert: SpexCertificateEnds
        expr: spex_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        labels: {severity: warning}
        annotations:
          summary: "Spex: a certificate of {{ $labels.instance }} for {{ $labels.callers }} ends in {{ $value | humanizeDuration }}"
          description: "Rotate the certificate before it expires."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/security.md#rotate-certificates
      - alert: SpexTokenEnds
        # In its last week, but at most for a quarter of its life, and for a day afterwards.
        expr: |
          max by (cluster, job, namespace, token) (
            (spex_token_expiry_timestamp_seconds - time() > -86400) < clamp_max(spex_token_lifetime_seconds / 4, 7 * 86400))
        labels: {severity: warning}
        annotations:
          summary: "Spex: the token {{ $labels.token }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
          description: "Find the holder with 'spex token list'. Give it a new token, and revoke the old one."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/security.md#authentication-and-roles
          command: spex token list
      - alert: SpexNotificationsWait
        expr: max_over_time(spex_notifications_delay_seconds[2m]) > 900
        labels: {severity: warning}
        annotations:
          summary: "Spex: messages about deviations and timeouts do not reach their receiver from {{ $labels.instance }}"
          description: "Run 'spex cluster status' to see the receiver's error. After the repair, run 'spex notify test'."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/monitoring.md#notifications
      - alert: SpexBackupOld
        # For hourly backups. With fewer, raise the hours here and in SpexNoBackup.
        expr: time() - max by (cluster, job, namespace) (spex_backup_last_success_timestamp_seconds) > 3 * 3600
        labels: {severity: warning}
        annotations:
          summary: "Spex: the last complete backup is {{ $value | humanizeDuration }} old"
          description: >-
            Run 'spex backup create TARGET' to see the error. If your backups are rarer than this alert expects, raise its hours and
            those of SpexNoBackup.
          runbook_url: https://github.com/spexio/spex/blob/main/docs/operations.md#backups
      - alert: SpexNoBackup
        # Only leaders report instances: the ten minutes bridge elections and restarts.
        expr: |
          sum by (cluster, job, namespace) (max_over_time(spex_instances[10m])) > 0
            unless on (cluster, job, namespace) spex_backup_last_success_timestamp_seconds
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: "Spex: the cluster has instances, and has never had a complete backup"
          description: "Schedule regular backups."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/operations.md#backups
      - alert: SpexDeviations
        expr: max by (cluster, job, namespace, exported_namespace, specification) (max_over_time(spex_deviations[2m])) > 0
        labels: {severity: info}
        annotations:
          summary: "Spex: {{ $labels.specification }} deviates in {{ $value }} ways that nobody has reviewed"
          description: "Do not page on this alert, which keeps firing after you mark a deviation. Page on SpexDeviationsOpen."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/deviations.md#triage
          command: "spex deviations --namespace {{ or $labels.exported_namespace $labels.namespace }} --spec {{ $labels.specification }}"
      - alert: SpexDeviationsOpen
        # It counts only findings that have settled, and ends when each deviation is marked as known or fixed.
        expr: max by (cluster, job, namespace, exported_namespace, specification) (max_over_time(spex_deviations_failing[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Spex: {{ $labels.specification }} has {{ $value }} deviations that are open or back"
          description: "Fix the cause and mark the deviation as fixed, or mark it as known."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/deviations.md#triage
          command: "spex deviations --namespace {{ or $labels.exported_namespace $labels.namespace }} --unreviewed"
      - alert: SpexNotChecked
        # The entries under NOT CHECKED, but for the four kinds that a busy cluster always has.
        expr: max by (cluster, job, namespace, exported_namespace, specification, kind) (max_over_time(spex_blind_spots{kind!~"held|pending|due|unsettled"}[2m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Spex: not everything{{ with $labels.specification }} of {{ . }}{{ end }} was checked: {{ $labels.kind }}"
          description: >-
            Follow the advice under NOT CHECKED in 'spex deviations', or mark the entry. A deviation can hide in what was not checked.
          runbook_url: https://github.com/spexio/spex/blob/main/docs/verdicts.md#not-checked
          command: "spex deviations --namespace {{ or $labels.exported_namespace $labels.namespace }}"
      - alert: SpexDeviationBack
        expr: max by (cluster, job, namespace, exported_namespace, specification) (max_over_time(spex_deviations_by_state{state="back"}[2m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Spex: a deviation of {{ $labels.specification }} has happened again after it was fixed"
          description: "Run 'spex deviations --state back', and find out why the fix did not hold."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/deviations.md#triage
      - alert: SpexListIncomplete
        expr: max by (cluster, job, namespace, exported_namespace) (max_over_time(spex_blind_spots{kind=~"shard|truncated|catalog"}[2m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Spex: a part of the deviations cannot be read, so the other alerts may miss them"
          description: >-
            Run 'spex deviations' to see whether a shard is silent or there are too many deviations. The metrics cover 10,000 deviations
            of each namespace.
          runbook_url: https://github.com/spexio/spex/blob/main/docs/verdicts.md#not-checked
      - alert: SpexSourceBehind
        expr: max by (cluster, job, namespace, exported_namespace, specification) (max_over_time(spex_blind_spots{kind="source_behind"}[2m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Spex: a source of {{ $labels.specification }} is behind or stopped, so its deadlines are not checked"
          description: >-
            Start the relay or the mapping that 'spex deviations' names. If that source is gone for good, run 'spex ingest release
            NAME'.
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-source-is-behind
      - alert: SpexForbiddenSteps
        # In the last half hour, and also in the day before it. Unlike SpexDeviations, a rejection does not end it.
        # The last line but one ends it when the specification is deleted. The last line waits until a step has settled.
        expr: |
          sum by (cluster, job, namespace, exported_namespace, specification) (
              increase(spex_steps_total{conformance="forbidden"}[30m]) or -increase(spex_steps_withdrawn_total[30m])) > 0.5
            and sum by (cluster, job, namespace, exported_namespace, specification) (
              increase(spex_steps_total{conformance="forbidden"}[1d] offset 30m) or -increase(spex_steps_withdrawn_total[1d] offset 30m)) > 0.5
            and on (cluster, job, namespace, exported_namespace, specification) spex_steps_total
            unless on (cluster, job, namespace, exported_namespace, specification) (max_over_time(spex_deviations_failing[2m]) unless on (cluster, job, namespace, exported_namespace, specification) max_over_time(spex_deviations_by_state[2m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Spex: instances of {{ $labels.specification }} keep taking forbidden steps"
          description: >-
            Open a ticket, and fix the service or the specification. This alert also fires for deviations that are marked as known.
          runbook_url: https://github.com/spexio/spex/blob/main/docs/deviations.md#triage
      - alert: SpexRulesBroken
        # The last line waits until a broken rule of the specification has settled.
        expr: |
          sum by (cluster, job, namespace, exported_namespace, specification, rule) (
              increase(spex_rule_results_total{result="broken"}[1h]) or -increase(spex_rule_results_total{result="withdrawn"}[1h])) > 0.5
            and on (cluster, job, namespace, exported_namespace, specification, rule) spex_rule_results_total
            unless on (cluster, job, namespace, exported_namespace, specification) (max_over_time(spex_deviations_failing[2m]) unless on (cluster, job, namespace, exported_namespace, specification) max_over_time(spex_deviations_by_state{kind="rule_broken", state!="fixed"}[2m]))
        labels: {severity: warning}
        annotations:
          summary: "Spex: the rule {{ $labels.rule }} of {{ $labels.specification }} was broken"
          description: "Run 'spex deviations --spec NAME' to see the values. Fix the service or the rule."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/deviations.md#triage
      - alert: SpexDeadlinesMissed
        # It waits for late steps that withdraw the findings. increase extrapolates, so equal counts may differ a little.
        expr: |
          sum by (cluster, job, namespace, exported_namespace, specification, rule) (increase(spex_rule_results_total{result="overdue"}[1h]))
            - sum by (cluster, job, namespace, exported_namespace, specification, rule) (increase(spex_rule_results_total{result="withdrawn"}[1h])) > 0.5
            and on (cluster, job, namespace, exported_namespace, specification, rule) spex_rule_results_total
            unless on (cluster, job, namespace, exported_namespace, specification) (max_over_time(spex_deviations_failing[2m]) unless on (cluster, job, namespace, exported_namespace, specification) max_over_time(spex_deviations_by_state{kind="rule_overdue"}[2m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Spex: the rule {{ $labels.rule }} of {{ $labels.specification }} has missed deadlines"
          description: "Run 'spex instance list --where overdue' to see the instances that still wait."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/deviations.md#search-instances
      - alert: SpexRulesUnchecked
        expr: |
          sum by (cluster, job, namespace, exported_namespace, specification, rule) (increase(spex_rule_results_total{result="unchecked"}[1h])) > 0
            and on (cluster, job, namespace, exported_namespace, specification, rule) spex_rule_results_total
            unless on (cluster, job, namespace, exported_namespace, specification) (max_over_time(spex_deviations_failing[2m]) unless on (cluster, job, namespace, exported_namespace, specification) max_over_time(spex_blind_spots{kind="rule_unchecked"}[2m]))
        labels: {severity: info}
        annotations:
          summary: "Spex: the rule {{ $labels.rule }} of {{ $labels.specification }} could not be checked"
          description: "Run 'spex deviations --spec NAME' to see the reason, such as missing data."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/rules.md#unchecked-rules
      - alert: SpexStepsLost
        expr: |
          sum by (cluster, job, namespace, exported_namespace, specification) (increase(spex_steps_lost_total[1h])) > 0
            and on (cluster, job, namespace, exported_namespace, specification) spex_steps_lost_total
        labels: {severity: warning}
        annotations:
          summary: "Spex: held steps of {{ $labels.specification }} could not be applied"
          description: >-
            Find the instances with 'spex watch --from oldest', and the reason with 'spex instance get ID'. Then send the steps again.
          runbook_url: https://github.com/spexio/spex/blob/main/docs/verdicts.md#missing-steps
      - alert: SpexSpecificationSilent
        # For a day, or for an hour if that hour was busy a day ago. Adapt the times to workflows that rest for longer.
        expr: |
          time() - max by (cluster, job, namespace, exported_namespace, specification) (spex_last_step_timestamp_seconds) > 86400
            or (time() - max by (cluster, job, namespace, exported_namespace, specification) (spex_last_step_timestamp_seconds) > 3600
              and sum by (cluster, job, namespace, exported_namespace, specification) (increase(spex_steps_total[1h] offset 1d)) > 100)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Spex: {{ $labels.specification }} has had no step for {{ $value | humanizeDuration }}"
          description: >-
            Check the services that send its steps, or delete the specification if it is unused. Adapt this alert if the workflow rests
            at weekends.
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#no-steps-arrive
