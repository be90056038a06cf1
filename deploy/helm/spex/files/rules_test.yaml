# promtool test rules rules_test.yaml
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
      - {series: 'spex_backup_last_success_timestamp_seconds{instance="n1"}', values: "-172000x30"}
      - {series: 'spex_backup_last_success_timestamp_seconds{instance="n2"}', values: "-259200x30"}
    alert_rule_test:
      - {eval_time: 10m, alertname: SpexBackupOld, exp_alerts: []}
      - {eval_time: 16m, alertname: SpexBackupOld, exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Spex: the last complete backup is 2d 0h 2m 40s old"}}]}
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
