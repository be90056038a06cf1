# Cases for promtool. Run them with go test in test/chart, which adds description and runbook_url to the expected annotations.
rule_files: [ingest_rules.yaml]
evaluation_interval: 1m
tests:
  # One mapping ends, one never starts, and one loses one of two copies.
  - interval: 1m
    input_series:
      - {series: 'spex_ingest_source_up{instance="a", mapping="ended"}', values: "1x9 stale"}
      - {series: 'up{instance="b", ingest_mapping="never"}', values: "0x30"}
      - {series: 'spex_ingest_source_up{instance="c", mapping="jobs"}', values: "1x9 stale"}
      - {series: 'spex_ingest_source_up{instance="d", mapping="jobs"}', values: "1x30"}
      - {series: 'up{instance="c", ingest_mapping="jobs"}', values: "1x9 0x20"}
    alert_rule_test:
      - {eval_time: 12m, alertname: SpexIngestDown, exp_alerts: [{exp_labels: {severity: critical, mapping: never}, exp_annotations: {summary: "Spex: no copy of the mapping never runs"}}]}
      - {eval_time: 16m, alertname: SpexIngestDown, exp_alerts: [
          {exp_labels: {severity: critical, mapping: ended}, exp_annotations: {summary: "Spex: no copy of the mapping ended runs"}},
          {exp_labels: {severity: critical, mapping: never}, exp_annotations: {summary: "Spex: no copy of the mapping never runs"}}]}
  # Outages of either side, and a short one.
  - interval: 1m
    input_series:
      - {series: 'spex_ingest_source_up{instance="a", mapping="source"}', values: "1 0x20"}
      - {series: 'spex_ingest_spex_up{instance="a", mapping="source"}', values: "1x21"}
      - {series: 'spex_ingest_source_up{instance="b", mapping="spex"}', values: "1x21"}
      - {series: 'spex_ingest_spex_up{instance="b", mapping="spex"}', values: "1 0x20"}
      - {series: 'spex_ingest_source_up{instance="c", mapping="short"}', values: "1x4 0x2 1x15"}
      - {series: 'spex_ingest_spex_up{instance="c", mapping="short"}', values: "1x21"}
    alert_rule_test:
      - {eval_time: 4m, alertname: SpexIngestFailing, exp_alerts: []}
      - {eval_time: 7m, alertname: SpexIngestFailing, exp_alerts: [
          {exp_labels: {severity: critical, mapping: source}, exp_annotations: {summary: "Spex: the mapping source has waited for its source or for Spex for 5 minutes"}},
          {exp_labels: {severity: critical, mapping: spex}, exp_annotations: {summary: "Spex: the mapping spex has waited for its source or for Spex for 5 minutes"}}]}
  # Steps that wait, a partition that one of two copies does not read, a busy mapping and an idle one.
  - interval: 1m
    input_series:
      - {series: 'spex_ingest_waiting_steps{instance="a", mapping="waits"}', values: "9x30"}
      - {series: 'spex_ingest_steps_total{instance="a", mapping="waits", effect="step"}', values: "5x30"}
      - {series: 'spex_ingest_lag_records{instance="b", mapping="unread"}', values: "9x30"}
      - {series: 'spex_ingest_records_total{instance="b", mapping="unread"}', values: "5x30"}
      - {series: 'spex_ingest_records_total{instance="c", mapping="unread"}', values: "0+9x30"}
      - {series: 'spex_ingest_waiting_steps{instance="d", mapping="busy"}', values: "9x30"}
      - {series: 'spex_ingest_steps_total{instance="d", mapping="busy", effect="step"}', values: "0+9x30"}
      - {series: 'spex_ingest_steps_total{instance="d", mapping="busy", effect="adopted"}', values: "5x30"}
      - {series: 'spex_ingest_lag_records{instance="d", mapping="busy"}', values: "9x30"}
      - {series: 'spex_ingest_records_total{instance="d", mapping="busy"}', values: "0+9x30"}
      - {series: 'spex_ingest_lag_records{instance="e", mapping="idle"}', values: "0x30"}
      - {series: 'spex_ingest_records_total{instance="e", mapping="idle"}', values: "5x30"}
    alert_rule_test:
      - {eval_time: 9m, alertname: SpexIngestStalled, exp_alerts: []}
      - {eval_time: 20m, alertname: SpexIngestStalled, exp_alerts: [
          {exp_labels: {severity: warning, mapping: unread}, exp_annotations: {summary: "Spex: the mapping unread has work, and makes no progress"}},
          {exp_labels: {severity: warning, mapping: waits}, exp_annotations: {summary: "Spex: the mapping waits has work, and makes no progress"}}]}
  # Copies have partitions of their own, but share a slot.
  - interval: 1m
    input_series:
      - {series: 'spex_ingest_lag_records{instance="a", mapping="topic"}', values: "60000x30"}
      - {series: 'spex_ingest_lag_records{instance="b", mapping="topic"}', values: "60000x30"}
      - {series: 'spex_ingest_lag_bytes{instance="c", mapping="large"}', values: "2000000000x30"}
      - {series: 'spex_ingest_lag_bytes{instance="d", mapping="small"}', values: "600000000x30"}
      - {series: 'spex_ingest_lag_bytes{instance="e", mapping="small"}', values: "600000000x30"}
    alert_rule_test:
      - {eval_time: 14m, alertname: SpexIngestBehind, exp_alerts: []}
      - {eval_time: 16m, alertname: SpexIngestBehind, exp_alerts: [
          {exp_labels: {severity: warning, mapping: large}, exp_annotations: {summary: "Spex: the mapping large is far behind its source"}},
          {exp_labels: {severity: warning, mapping: topic}, exp_annotations: {summary: "Spex: the mapping topic is far behind its source"}}]}
  # Losses while it runs, and before the first scrape. The alerts end after an hour.
  - interval: 1m
    input_series:
      - {series: 'spex_ingest_gaps_total{instance="a", mapping="runs"}', values: "0x69 1x99"}
      - {series: 'spex_ingest_gaps_total{instance="b", mapping="starts"}', values: "_x70 1x99"}
      - {series: 'spex_ingest_skipped_records_total{instance="a", mapping="runs", reason="bad"}', values: "0x69 3x99"}
      - {series: 'spex_ingest_skipped_records_total{instance="a", mapping="runs", reason="refused"}', values: "0x169"}
      - {series: 'spex_ingest_skipped_records_total{instance="b", mapping="starts", reason="bad"}', values: "_x70 1x99"}
    alert_rule_test:
      - {eval_time: 69m, alertname: SpexIngestGap, exp_alerts: []}
      - {eval_time: 75m, alertname: SpexIngestGap, exp_alerts: [
          {exp_labels: {severity: warning, mapping: runs}, exp_annotations: {summary: "Spex: the source of the mapping runs lost records before they were read"}},
          {exp_labels: {severity: warning, mapping: starts}, exp_annotations: {summary: "Spex: the source of the mapping starts lost records before they were read"}}]}
      - {eval_time: 135m, alertname: SpexIngestGap, exp_alerts: []}
      - {eval_time: 69m, alertname: SpexIngestSkips, exp_alerts: []}
      - {eval_time: 75m, alertname: SpexIngestSkips, exp_alerts: [
          {exp_labels: {severity: warning, mapping: runs, reason: bad}, exp_annotations: {summary: "Spex: the mapping runs skipped bad records, which are not checked"}},
          {exp_labels: {severity: warning, mapping: starts, reason: bad}, exp_annotations: {summary: "Spex: the mapping starts skipped bad records, which are not checked"}}]}
      - {eval_time: 135m, alertname: SpexIngestSkips, exp_alerts: []}
