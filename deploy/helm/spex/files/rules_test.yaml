# Cases for promtool. Run them with go test in test/chart, which adds description and runbook_url to the expected annotations.
# test/chart also runs these cases beside a healthy cluster.
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="spex", instance="n1"}', values: "1x4 0x20"}
      - {series: 'spex_group_has_leader{instance="n1", group="1"}', values: "1x30"}
      - {series: 'spex_group_has_leader{instance="n2", group="1"}', values: "0x30"}
      - {series: 'spex_group_has_leader{instance="n1", group="2"}', values: "1 1 0x30"}
      - {series: 'spex_group_has_leader{instance="n2", group="2"}', values: "0x32"}
      - {series: 'spex_disk_level{instance="n2"}', values: "0 1x30"}
      - {series: 'spex_memory_level{instance="n3"}', values: "2x30"}
      - {series: 'spex_deviations{instance="n1", namespace="shop", specification="order"}', values: "0x5 2x30"}
      - {series: 'spex_api_requests_total{code="OK", method="/spex.v1.InstanceService/Transition"}', values: "0+100x40"}
      - {series: 'spex_api_requests_total{code="Unavailable", method="/spex.v1.InstanceService/Transition"}', values: "0+5x40"}
      - {series: 'spex_api_requests_total{code="Unavailable", method="/spex.v1.WatchService/Watch"}', values: "0+1000x40"}
      - {series: 'spex_log_sync_seconds_bucket{instance="n1", le="0.1"}', values: "0+10x40"}
      - {series: 'spex_log_sync_seconds_bucket{instance="n1", le="1"}', values: "0+20x40"}
      - {series: 'spex_log_sync_seconds_bucket{instance="n1", le="+Inf"}', values: "0+20x40"}
      - {series: 'spex_steps_awaiting_verdict{instance="n1", group="1"}', values: "100+10x40"}
      - {series: 'spex_group_voters{instance="n1", group="1"}', values: "3x30"}
      - {series: 'spex_certificate_expiry_timestamp_seconds{instance="n1", callers="nodes"}', values: "864000x30"}
      - {series: 'spex_certificate_expiry_timestamp_seconds{instance="n2", callers="nodes"}', values: "8640000x30"}
      - {series: 'spex_notifications_delay_seconds{instance="n1"}', values: "0+60x40"}
      - {series: 'spex_backup_last_success_timestamp_seconds{instance="n1"}', values: "-10000x30"}
      - {series: 'spex_backup_last_success_timestamp_seconds{instance="n2"}', values: "-259200x30"}
    alert_rule_test:
      - {eval_time: 10m, alertname: SpexBackupOld, exp_alerts: []}
      - {eval_time: 16m, alertname: SpexBackupOld, exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Spex: the last complete backup is 3h 2m 40s old"}}]}
      - {eval_time: 16m, alertname: SpexReplicaAway, exp_alerts: [{exp_labels: {severity: warning, group: "1"}, exp_annotations: {summary: "Spex: only 1 replicas of group 1 are there, so it survives fewer failures"}}]}
      - {eval_time: 0m, alertname: SpexCertificateEnds, exp_alerts: [{exp_labels: {severity: warning, instance: n1, callers: nodes}, exp_annotations: {summary: "Spex: a certificate of n1 for nodes ends in 10d 0h 0m 0s"}}]}
      - {eval_time: 4m, alertname: SpexGroupWithoutLeader, exp_alerts: [{exp_labels: {severity: critical, group: "2"}, exp_annotations: {summary: "Spex: no node knows a leader of group 2, so its instances take no steps"}}]}
      - {eval_time: 10m, alertname: SpexNodeDown, exp_alerts: []}
      - {eval_time: 16m, alertname: SpexNodeDown, exp_alerts: [{exp_labels: {severity: warning, job: spex, instance: n1}, exp_annotations: {summary: "Spex: n1 has not responded for 10 minutes"}}]}
      - {eval_time: 10m, alertname: SpexDiskLow, exp_alerts: [{exp_labels: {severity: critical, instance: n2}, exp_annotations: {summary: "Spex: the disk of n2 is nearly full"}}]}
      - {eval_time: 10m, alertname: SpexMemoryLow, exp_alerts: [{exp_labels: {severity: critical, instance: n3}, exp_annotations: {summary: "Spex: n3 is nearly out of memory, and refuses new instances soon"}}]}
      - eval_time: 10m
        alertname: SpexDeviations
        exp_alerts:
          - exp_labels: {severity: info, namespace: shop, specification: order}
            exp_annotations:
              summary: "Spex: order deviates in 2 ways that nobody has reviewed"
              command: "spex deviations --namespace shop --spec order"
      - {eval_time: 15m, alertname: SpexNotificationsWait, exp_alerts: []}
      - {eval_time: 16m, alertname: SpexNotificationsWait, exp_alerts: [{exp_labels: {severity: warning, instance: n1}, exp_annotations: {summary: "Spex: messages about deviations and timeouts do not reach their receiver from n1"}}]}
      - {eval_time: 20m, alertname: SpexCallsFail, exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Spex: 4.762% of the calls fail"}}]}
      - {eval_time: 20m, alertname: SpexSlowDisk, exp_alerts: [{exp_labels: {severity: warning, instance: n1}, exp_annotations: {summary: "Spex: one of 100 syncs on n1 takes more than 982ms"}}]}
      - {eval_time: 32m, alertname: SpexVerdictsWait, exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Spex: 420 steps wait for their verdicts, and they become more"}}]}
  # The bug of order is reviewed, and goes on across a restart and a change of the leader. That of loan happens once.
  - interval: 1m
    input_series:
      - {series: 'spex_deviations{instance="n1", namespace="shop", specification="order"}', values: "0x120"}
      - {series: 'spex_steps_total{instance="n1", namespace="shop", specification="order", conformance="forbidden"}', values: "0+1x15 0x104"}
      - {series: 'spex_steps_total{instance="n2", namespace="shop", specification="order", conformance="forbidden"}', values: "0x15 1+1x44 45x60"}
      - {series: 'spex_steps_total{instance="n1", namespace="shop", specification="loan", conformance="forbidden"}', values: "0x5 3x115"}
      - {series: 'spex_steps_total{instance="n1", namespace="shop", specification="loan", conformance="new"}', values: "0+9x120"}
      - {series: 'spex_steps_lost_total{instance="n1", namespace="shop", specification="loan"}', values: "0x5 1x115"}
    alert_rule_test:
      - {eval_time: 20m, alertname: SpexForbiddenSteps, exp_alerts: []}
      - {eval_time: 37m, alertname: SpexForbiddenSteps, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: instances of order keep taking forbidden steps"}}]}
      - {eval_time: 55m, alertname: SpexForbiddenSteps, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: instances of order keep taking forbidden steps"}}]}
      - {eval_time: 100m, alertname: SpexForbiddenSteps, exp_alerts: []}
      - {eval_time: 4m, alertname: SpexStepsLost, exp_alerts: []}
      - {eval_time: 7m, alertname: SpexStepsLost, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: loan}, exp_annotations: {summary: "Spex: held steps of loan could not be applied"}}]}
      - {eval_time: 70m, alertname: SpexStepsLost, exp_alerts: []}
  # order is busy for 25 hours, though not on n2. loan has one step, after 3 hours.
  - interval: 5m
    input_series:
      - {series: 'spex_steps_total{instance="n1", namespace="shop", specification="order", conformance="ok"}', values: "0+50x300 15000x40"}
      - {series: 'spex_last_step_timestamp_seconds{instance="n1", namespace="shop", specification="order"}', values: "0+300x300 90000x40"}
      - {series: 'spex_last_step_timestamp_seconds{instance="n2", namespace="shop", specification="order"}', values: "0x340"}
      - {series: 'spex_last_step_timestamp_seconds{instance="n1", namespace="shop", specification="loan"}', values: "_x36 10800x304"}
    alert_rule_test:
      - {eval_time: 25h30m, alertname: SpexSpecificationSilent, exp_alerts: []}
      - {eval_time: 26h30m, alertname: SpexSpecificationSilent, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: order has had no step for 1h 30m 0s"}}]}
      - {eval_time: 28h, alertname: SpexSpecificationSilent, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: order has had no step for 3h 0m 0s"}}, {exp_labels: {severity: warning, namespace: shop, specification: loan}, exp_annotations: {summary: "Spex: loan has had no step for 1d 1h 0m 0s"}}]}
  # One node dies, then the other one, and then their pods are gone.
  - interval: 1m
    input_series:
      - {series: 'up{job="spex", instance="n1"}', values: "1 0x9 stale"}
      - {series: 'up{job="spex", instance="n2"}', values: "1x4 0x5 stale"}
    alert_rule_test:
      - {eval_time: 4m, alertname: SpexClusterDown, exp_alerts: []}
      - {eval_time: 6m, alertname: SpexClusterDown, exp_alerts: [{exp_labels: {severity: critical, job: spex}, exp_annotations: {summary: "Spex: no node of the cluster responds"}}]}
      - {eval_time: 10m, alertname: SpexNoTargets, exp_alerts: []}
      - {eval_time: 13m, alertname: SpexNoTargets, exp_alerts: [{exp_labels: {severity: critical, job: spex}, exp_annotations: {summary: "Spex: Prometheus finds no node of the cluster"}}]}
      - {eval_time: 1h, alertname: SpexNoTargets, exp_alerts: [{exp_labels: {severity: critical, job: spex}, exp_annotations: {summary: "Spex: Prometheus finds no node of the cluster"}}]}
  # New servers find each other late, and then wait for a restore.
  - interval: 1m
    input_series:
      - {series: 'spex_node_in_cluster{instance="n1"}', values: "0x7 1x30"}
      - {series: 'spex_node_in_cluster{instance="n2"}', values: "0x38"}
      - {series: 'spex_restore_pending{instance="n1"}', values: "_x8 1x20 0x5"}
    alert_rule_test:
      - {eval_time: 6m, alertname: SpexClusterNotFormed, exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "Spex: nodes run, but none has found its cluster"}}]}
      - {eval_time: 9m, alertname: SpexClusterNotFormed, exp_alerts: []}
      - {eval_time: 20m, alertname: SpexRestorePending, exp_alerts: []}
      - {eval_time: 24m, alertname: SpexRestorePending, exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "Spex: the cluster has refused programs for 15 minutes, and waits for a restore to finish"}}]}
      - {eval_time: 30m, alertname: SpexRestorePending, exp_alerts: []}
  # The only replica of shard 2 is lost. Of shard 1, n2 is scraped earlier than n1, n3 is stuck, and n4 is slow.
  - interval: 1m
    input_series:
      - {series: 'spex_shards{instance="n1"}', values: "2x20"}
      - {series: 'spex_group_has_leader{instance="n1", group="0"}', values: "1x20"}
      - {series: 'spex_group_has_leader{instance="n1", group="1"}', values: "1x20"}
      - {series: 'spex_group_has_leader{instance="n2", group="1"}', values: "1x20"}
      - {series: 'spex_group_has_leader{instance="n5", group="2"}', values: "1x4 stale"}
      - {series: 'spex_group_applied_index{instance="n1", group="1"}', values: "100+100x20"}
      - {series: 'spex_group_applied_index{instance="n2", group="1"}', values: "10+100x20"}
      - {series: 'spex_group_applied_index{instance="n3", group="1"}', values: "100x20"}
      - {series: 'spex_group_lag_entries{instance="n4", group="1"}', values: "6000x20"}
      - {series: 'spex_group_halted{instance="n3", group="1"}', values: "0 1x20"}
      - {series: 'spex_group_stalled{instance="n1", group="1"}', values: "0x20"}
      - {series: 'spex_group_stalled{instance="n2", group="0"}', values: "0 1 1 0x17"}
      - {series: 'spex_clock_offset_seconds{instance="n1"}', values: "-7x20"}
      - {series: 'spex_log_time_ahead_seconds{instance="n1"}', values: "0x20"}
      - {series: 'spex_log_time_ahead_seconds{instance="n2"}', values: "0x4 7200x15"}
    alert_rule_test:
      - {eval_time: 4m, alertname: SpexShardsMissing, exp_alerts: []}
      - {eval_time: 8m, alertname: SpexShardsMissing, exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "Spex: no replica of 1 of the shards responds, so their instances take no steps"}}]}
      - {eval_time: 4m, alertname: SpexReplicaLags, exp_alerts: []}
      - {eval_time: 10m, alertname: SpexReplicaLags, exp_alerts: [{exp_labels: {severity: warning, instance: n3, group: "1"}, exp_annotations: {summary: "Spex: the replica of group 1 on n3 is 800 entries behind"}}, {exp_labels: {severity: warning, instance: n4, group: "1"}, exp_annotations: {summary: "Spex: the replica of group 1 on n4 is 6000 entries behind"}}]}
      - {eval_time: 1m, alertname: SpexReplicaHalted, exp_alerts: [{exp_labels: {severity: critical, instance: n3, group: "1"}, exp_annotations: {summary: "Spex: the replica of group 1 on n3 has stopped permanently"}}]}
      - {eval_time: 0m, alertname: SpexReplicaStalled, exp_alerts: []}
      - {eval_time: 1m, alertname: SpexReplicaStalled, exp_alerts: [{exp_labels: {severity: critical, instance: n2, group: "0"}, exp_annotations: {summary: "Spex: the replica of group 0 on n2 applies nothing"}}]}
      - {eval_time: 3m, alertname: SpexReplicaStalled, exp_alerts: []}
      - {eval_time: 6m, alertname: SpexClockOff, exp_alerts: [{exp_labels: {severity: warning, instance: n1}, exp_annotations: {summary: "Spex: the clock of n1 is off by 7s"}}]}
      - {eval_time: 4m, alertname: SpexLogTimeAhead, exp_alerts: []}
      - {eval_time: 8m, alertname: SpexLogTimeAhead, exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "Spex: the time in the Raft log is 2h 0m 0s ahead of the clocks, so no deadline passes and writes may fail"}}]}
  # Tokens expire. One caller keeps trying, another one tries once.
  - interval: 1m
    input_series:
      - {series: 'spex_token_expiry_timestamp_seconds{instance="n1", token="week"}', values: "605400x30"}
      - {series: 'spex_token_lifetime_seconds{instance="n1", token="week"}', values: "31536000x30"}
      - {series: 'spex_token_expiry_timestamp_seconds{instance="n1", token="hour"}', values: "1200x30"}
      - {series: 'spex_token_lifetime_seconds{instance="n1", token="hour"}', values: "3600x30"}
      - {series: 'spex_token_expiry_timestamp_seconds{instance="n1", token="old"}', values: "-90000x30"}
      - {series: 'spex_token_lifetime_seconds{instance="n1", token="old"}', values: "31536000x30"}
      - {series: 'spex_api_requests_total{code="OK", method="/spex.v1.InstanceService/Transition"}', values: "0+9x30"}
      - {series: 'spex_api_requests_total{code="Unauthenticated", method="/spex.v1.InstanceService/Transition"}', values: "0+1x30"}
      - {series: 'spex_api_requests_total{code="PermissionDenied", method="/spex.v1.InstanceService/Calls"}', values: "0 1x30"}
    alert_rule_test:
      - {eval_time: 4m, alertname: SpexTokenEnds, exp_alerts: []}
      - {eval_time: 6m, alertname: SpexTokenEnds, exp_alerts: [{exp_labels: {severity: warning, token: hour}, exp_annotations: {summary: "Spex: the token hour expires in 14m 0s", command: spex token list}}]}
      - {eval_time: 25m, alertname: SpexTokenEnds, exp_alerts: [{exp_labels: {severity: warning, token: hour}, exp_annotations: {summary: "Spex: the token hour has expired", command: spex token list}}, {exp_labels: {severity: warning, token: week}, exp_annotations: {summary: "Spex: the token week expires in 6d 23h 45m 0s", command: spex token list}}]}
      - {eval_time: 20m, alertname: SpexCallsFail, exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Spex: 10% of the calls fail"}}]}
      - {eval_time: 20m, alertname: SpexCallersRefused, exp_alerts: [{exp_labels: {severity: warning, code: Unauthenticated}, exp_annotations: {summary: "Spex: calls have been refused with Unauthenticated for 15 minutes"}}]}
  # The first instance begins after half an hour, the leader changes, and the first backup is late.
  - interval: 1m
    input_series:
      - {series: 'spex_instances{instance="n1", group="1"}', values: "0x29 5x60 stale"}
      - {series: 'spex_instances{instance="n2", group="1"}', values: "_x94 5x140"}
      - {series: 'spex_backup_last_success_timestamp_seconds{instance="n2"}', values: "_x220 13200x10"}
    alert_rule_test:
      - {eval_time: 3h20m, alertname: SpexNoBackup, exp_alerts: []}
      - {eval_time: 3h35m, alertname: SpexNoBackup, exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Spex: the cluster has instances, and has never had a complete backup"}}]}
      - {eval_time: 3h45m, alertname: SpexNoBackup, exp_alerts: []}
  # A rule is broken once. Two deadlines pass, and another leader withdraws one after the other. An unchecked rule is deleted.
  - interval: 1m
    input_series:
      - {series: 'spex_rule_results_total{instance="n1", namespace="shop", specification="order", rule="covered", result="broken"}', values: "0x5 1x70"}
      - {series: 'spex_rule_results_total{instance="n1", namespace="shop", specification="order", rule="soon", result="overdue"}', values: "0x5 2x70"}
      - {series: 'spex_rule_results_total{instance="n2", namespace="shop", specification="order", rule="soon", result="withdrawn"}', values: "0x8 1x10 2x56"}
      - {series: 'spex_rule_results_total{instance="n1", namespace="shop", specification="order", rule="once", result="unchecked"}', values: "0x5 1x10 stale"}
    alert_rule_test:
      - {eval_time: 4m, alertname: SpexRulesBroken, exp_alerts: []}
      - {eval_time: 7m, alertname: SpexRulesBroken, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order, rule: covered}, exp_annotations: {summary: "Spex: the rule covered of order was broken"}}]}
      - {eval_time: 70m, alertname: SpexRulesBroken, exp_alerts: []}
      - {eval_time: 8m, alertname: SpexDeadlinesMissed, exp_alerts: []}
      - {eval_time: 15m, alertname: SpexDeadlinesMissed, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order, rule: soon}, exp_annotations: {summary: "Spex: the rule soon of order has missed deadlines"}}]}
      - {eval_time: 22m, alertname: SpexDeadlinesMissed, exp_alerts: []}
      - {eval_time: 7m, alertname: SpexRulesUnchecked, exp_alerts: [{exp_labels: {severity: info, namespace: shop, specification: order, rule: once}, exp_annotations: {summary: "Spex: the rule once of order could not be checked"}}]}
      - {eval_time: 20m, alertname: SpexRulesUnchecked, exp_alerts: []}
  # Steps are forbidden and a rule is broken, and late steps withdraw all. From minute 50 on, a finding of each kind stands.
  - interval: 1m
    input_series:
      - {series: 'spex_steps_total{instance="n1", namespace="shop", specification="order", conformance="forbidden"}', values: "0+10x70"}
      - {series: 'spex_steps_withdrawn_total{instance="n1", namespace="shop", specification="order"}', values: "0 8+9x69"}
      - {series: 'spex_rule_results_total{instance="n1", namespace="shop", specification="order", rule="covered", result="broken"}', values: "0x5 3x43 4x20"}
      - {series: 'spex_rule_results_total{instance="n1", namespace="shop", specification="order", rule="covered", result="withdrawn"}', values: "0x7 3x62"}
      - {series: 'spex_rule_results_total{instance="n1", namespace="shop", specification="order", rule="other", result="broken"}', values: "0x5 3x64"}
      - {series: 'spex_rule_results_total{instance="n1", namespace="shop", specification="order", rule="other", result="withdrawn"}', values: "0x7 3x62"}
      - {series: 'spex_rule_results_total{instance="n1", namespace="shop", specification="order", rule="once", result="unchecked"}', values: "0x5 1x64"}
      - {series: 'spex_deviations_failing{instance="n2", namespace="shop", specification="order"}', values: "0x49 2x20"}
      - {series: 'spex_deviations_by_state{instance="n2", namespace="shop", specification="order", kind="rule_broken", state="open"}', values: "_x50 1x20"}
      - {series: 'spex_deviations_by_state{instance="n2", namespace="shop", specification="order", kind="step", state="open"}', values: "_x50 1x20"}
    alert_rule_test:
      - {eval_time: 7m, alertname: SpexRulesBroken, exp_alerts: []}
      - {eval_time: 7m, alertname: SpexRulesUnchecked, exp_alerts: []}
      - {eval_time: 45m, alertname: SpexForbiddenSteps, exp_alerts: []}
      - {eval_time: 52m, alertname: SpexRulesBroken, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order, rule: covered}, exp_annotations: {summary: "Spex: the rule covered of order was broken"}}]}
      - {eval_time: 60m, alertname: SpexForbiddenSteps, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: instances of order keep taking forbidden steps"}}]}
  # A specification is deleted.
  - interval: 1m
    input_series:
      - {series: 'spex_steps_total{instance="n1", namespace="shop", specification="order", conformance="forbidden"}', values: "0+1x40 stale"}
      - {series: 'spex_steps_lost_total{instance="n1", namespace="shop", specification="order"}', values: "0+1x40 stale"}
    alert_rule_test:
      - {eval_time: 40m, alertname: SpexForbiddenSteps, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: instances of order keep taking forbidden steps"}}]}
      - {eval_time: 40m, alertname: SpexStepsLost, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: held steps of order could not be applied"}}]}
      - {eval_time: 41m, alertname: SpexForbiddenSteps, exp_alerts: []}
      - {eval_time: 41m, alertname: SpexStepsLost, exp_alerts: []}
  # A deviation is fixed after 10 minutes, and back after 20. From then on, a shard does not respond.
  - interval: 1m
    input_series:
      - {series: 'spex_deviations_failing{instance="n1", namespace="shop", specification="order"}', values: "2x9 0x9 1x30"}
      - {series: 'spex_deviations_by_state{instance="n1", namespace="shop", specification="order", kind="timeout", state="back"}', values: "_x20 1x30"}
      - {series: 'spex_deviations_by_state{instance="n1", namespace="shop", specification="order", kind="step", state="known"}', values: "1x50"}
      - {series: 'spex_blind_spots{instance="n1", namespace="shop", specification="order", kind="rule_never_ran"}', values: "1x50"}
      - {series: 'spex_blind_spots{instance="n1", namespace="shop", kind="shard"}', values: "_x20 1x30"}
      - {series: 'spex_blind_spots{instance="n1", namespace="shop", specification="order", kind="source_behind"}', values: "_x20 1x30"}
    alert_rule_test:
      - {eval_time: 4m, alertname: SpexDeviationsOpen, exp_alerts: []}
      - eval_time: 6m
        alertname: SpexDeviationsOpen
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, specification: order}
            exp_annotations: {summary: "Spex: order has 2 deviations that are open or back", command: "spex deviations --namespace shop --unreviewed"}
      - {eval_time: 12m, alertname: SpexDeviationsOpen, exp_alerts: []}
      - {eval_time: 19m, alertname: SpexDeviationBack, exp_alerts: []}
      - {eval_time: 21m, alertname: SpexDeviationBack, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: a deviation of order has happened again after it was fixed"}}]}
      - {eval_time: 30m, alertname: SpexSourceBehind, exp_alerts: []}
      - {eval_time: 36m, alertname: SpexSourceBehind, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: a source of order is behind or stopped, so its deadlines are not checked"}}]}
      - {eval_time: 30m, alertname: SpexListIncomplete, exp_alerts: []}
      - {eval_time: 36m, alertname: SpexListIncomplete, exp_alerts: [{exp_labels: {severity: warning, namespace: shop}, exp_annotations: {summary: "Spex: a part of the deviations cannot be read, so the other alerts may miss them"}}]}
  # The catalog has no leader in the minutes 3 and 18. A shard is dead all the time. Everything is marked in minute 25.
  - interval: 1m
    input_series:
      - {series: 'spex_deviations_failing{instance="n1", namespace="shop", specification="order"}', values: "1x2 stale _x15 1x5 0x9"}
      - {series: 'spex_deviations_failing{instance="n2", namespace="shop", specification="order"}', values: "_x4 1x13 stale"}
      - {series: 'spex_blind_spots{instance="n1", namespace="shop", specification="order", kind="refused"}', values: "1x2 stale _x15 1x5 stale"}
      - {series: 'spex_blind_spots{instance="n2", namespace="shop", specification="order", kind="refused"}', values: "_x4 1x13 stale"}
      - {series: 'spex_blind_spots{instance="n1", namespace="shop", kind="shard"}', values: "1x2 stale _x15 1x5 1x9"}
      - {series: 'spex_blind_spots{instance="n2", namespace="shop", kind="shard"}', values: "_x4 1x13 stale"}
      - {series: 'spex_deviations_by_state{instance="n1", namespace="shop", specification="order", kind="step", state="back"}', values: "1x2 stale _x15 1x5 stale"}
      - {series: 'spex_deviations_by_state{instance="n2", namespace="shop", specification="order", kind="step", state="back"}', values: "_x4 1x13 stale"}
      - {series: 'spex_blind_spots{instance="n2", namespace="shop", specification="order", kind="unsettled"}', values: "1x30"}
    alert_rule_test:
      - {eval_time: 5m, alertname: SpexDeviationsOpen, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: order has 1 deviations that are open or back", command: "spex deviations --namespace shop --unreviewed"}}]}
      - {eval_time: 18m, alertname: SpexDeviationsOpen, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: order has 1 deviations that are open or back", command: "spex deviations --namespace shop --unreviewed"}}]}
      - {eval_time: 19m, alertname: SpexDeviationsOpen, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: order has 1 deviations that are open or back", command: "spex deviations --namespace shop --unreviewed"}}]}
      - {eval_time: 27m, alertname: SpexDeviationsOpen, exp_alerts: []}
      - {eval_time: 14m, alertname: SpexNotChecked, exp_alerts: []}
      - {eval_time: 18m, alertname: SpexNotChecked, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order, kind: refused}, exp_annotations: {summary: "Spex: not everything of order was checked: refused", command: "spex deviations --namespace shop"}}, {exp_labels: {severity: warning, namespace: shop, kind: shard}, exp_annotations: {summary: "Spex: not everything was checked: shard", command: "spex deviations --namespace shop"}}]}
      - {eval_time: 19m, alertname: SpexNotChecked, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order, kind: refused}, exp_annotations: {summary: "Spex: not everything of order was checked: refused", command: "spex deviations --namespace shop"}}, {exp_labels: {severity: warning, namespace: shop, kind: shard}, exp_annotations: {summary: "Spex: not everything was checked: shard", command: "spex deviations --namespace shop"}}]}
      - {eval_time: 27m, alertname: SpexNotChecked, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, kind: shard}, exp_annotations: {summary: "Spex: not everything was checked: shard", command: "spex deviations --namespace shop"}}]}
      - {eval_time: 18m, alertname: SpexDeviationBack, exp_alerts: [{exp_labels: {severity: warning, namespace: shop, specification: order}, exp_annotations: {summary: "Spex: a deviation of order has happened again after it was fixed"}}]}
      - {eval_time: 27m, alertname: SpexDeviationBack, exp_alerts: []}
      - {eval_time: 18m, alertname: SpexListIncomplete, exp_alerts: [{exp_labels: {severity: warning, namespace: shop}, exp_annotations: {summary: "Spex: a part of the deviations cannot be read, so the other alerts may miss them"}}]}
  # All leaders change in minute 10, while a broken rule has not settled, a replica is away, and verdicts and messages wait.
  - interval: 1m
    input_series:
      - {series: 'spex_deviations_failing{instance="n1", namespace="shop", specification="order"}', values: "0x9 stale"}
      - {series: 'spex_deviations_failing{instance="n2", namespace="shop", specification="order"}', values: "_x11 0x9"}
      - {series: 'spex_group_voters{instance="n1", group="1"}', values: "3x9 stale"}
      - {series: 'spex_group_voters{instance="n2", group="1"}', values: "_x11 3x9"}
      - {series: 'spex_steps_awaiting_verdict{instance="n1", group="1"}', values: "200+10x9 stale"}
      - {series: 'spex_steps_awaiting_verdict{instance="n2", group="1"}', values: "_x11 310+10x9"}
      - {series: 'spex_group_has_leader{instance="n1", group="1"}', values: "1x9 0 1x9"}
      - {series: 'spex_group_has_leader{instance="n2", group="1"}', values: "1x9 0 1x9"}
      - {series: 'spex_notifications_delay_seconds{instance="n1"}', values: "1000x9 stale"}
      - {series: 'spex_rule_results_total{instance="n1", namespace="shop", specification="order", rule="covered", result="broken"}', values: "0x8 1x11"}
    alert_rule_test:
      - {eval_time: 10m, alertname: SpexRulesBroken, exp_alerts: []}
      - {eval_time: 10m, alertname: SpexNotificationsWait, exp_alerts: [{exp_labels: {severity: warning, instance: n1}, exp_annotations: {summary: "Spex: messages about deviations and timeouts do not reach their receiver from n1"}}]}
      - {eval_time: 18m, alertname: SpexReplicaAway, exp_alerts: [{exp_labels: {severity: warning, group: "1"}, exp_annotations: {summary: "Spex: only 2 replicas of group 1 are there, so it survives fewer failures"}}]}
      - {eval_time: 18m, alertname: SpexVerdictsWait, exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Spex: 380 steps wait for their verdicts, and they become more"}}]}
