# Alerts for spex ingest. Prometheus reads this file as it is: rule_files: [ingest_rules.yaml].
# docs/monitoring.md#alerts has the setup. The annotations description and runbook_url say what to do about an alert.
#
# The labels cluster, namespace and release of the targets tell mappings of one name apart.
groups:
  - name: spex-ingest
    rules:
      - alert: SpexIngestDown
        # A mapping ran within a day, or a target is labelled with its name, and no copy of it responds.
        expr: |
          (group by (cluster, namespace, release, mapping) (last_over_time(spex_ingest_source_up[1d]))
              or group by (cluster, namespace, release, mapping) (label_replace(up{ingest_mapping!=""}, "mapping", "$1", "ingest_mapping", "(.+)")))
            unless group by (cluster, namespace, release, mapping) (spex_ingest_source_up)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Spex: no copy of the mapping {{ $labels.mapping }} runs"
          description: >-
            Look for a wrong mapping, a refused login or a bad record in the last output of ingest. PostgreSQL keeps WAL for a
            replication slot meanwhile. If you have removed the mapping, silence this alert for a day.
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-source-is-behind
      - alert: SpexIngestFailing
        expr: min by (cluster, namespace, release, mapping) (spex_ingest_source_up * spex_ingest_spex_up) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Spex: the mapping {{ $labels.mapping }} has waited for its source or for Spex for 5 minutes"
          description: "Ask /readyz of ingest what it waits for. Ingest continues by itself once you fix the cause."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-source-is-behind
      - alert: SpexIngestStalled
        # Each copy is judged by itself, since it may have partitions of its own.
        expr: |
          group by (cluster, namespace, release, mapping) (
            (spex_ingest_waiting_steps > 0 and sum without (effect) (increase(spex_ingest_steps_total[5m])) == 0)
              or (spex_ingest_lag_records > 0 and increase(spex_ingest_records_total[5m]) == 0))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Spex: the mapping {{ $labels.mapping }} has work, and makes no progress"
          description: "Check the output of ingest and 'spex cluster status'. A restart is safe, unless ingest reads standard input."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-source-is-behind
      - alert: SpexIngestBehind
        expr: |
          sum by (cluster, namespace, release, mapping) (spex_ingest_lag_records) > 100000
            or max by (cluster, namespace, release, mapping) (spex_ingest_lag_bytes) > 1024 ^ 3
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Spex: the mapping {{ $labels.mapping }} is far behind its source"
          description: "Give ingest more CPU, or more copies for Kafka, before the source deletes unread records."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/runbook.md#a-source-is-behind
      - alert: SpexIngestGap
        # A gap is mostly found at a start, before the first scrape, where increase does not see it.
        expr: |
          group by (cluster, namespace, release, mapping) (
            increase(spex_ingest_gaps_total[1h]) > 0 or (spex_ingest_gaps_total > 0 unless last_over_time(spex_ingest_gaps_total[1h] offset 1h)))
        labels: {severity: warning}
        annotations:
          summary: "Spex: the source of the mapping {{ $labels.mapping }} lost records before they were read"
          description: "The output of ingest says where the gap is. Let the source keep its records for longer than your longest outage."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/verdicts.md#not-checked
      - alert: SpexIngestSkips
        expr: |
          group by (cluster, namespace, release, mapping, reason) (
            increase(spex_ingest_skipped_records_total[1h]) > 0
              or (spex_ingest_skipped_records_total > 0 unless last_over_time(spex_ingest_skipped_records_total[1h] offset 1h)))
        labels: {severity: warning}
        annotations:
          summary: "Spex: the mapping {{ $labels.mapping }} skipped {{ $labels.reason }} records, which are not checked"
          description: "The output of ingest names the records. Try a corrected mapping with --dry-run."
          runbook_url: https://github.com/spexio/spex/blob/main/docs/ingest.md#bad-records
