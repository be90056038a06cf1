package ingest

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/source"
)

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("spex_ingest_"+name, help, append([]string{"mapping"}, labels...), nil)
}

var (
	recordsDesc     = describe("records_total", "Records that were read.")
	unmatchedDesc   = describe("unmatched_records_total", "Records that no step of the mapping matched.")
	skippedDesc     = describe("skipped_records_total", "Records that could not be mapped (bad), lacked what the mapping needs (incomplete) or are unchecked for another reason (edited, unknown_value, orphan, unaccounted), and steps that Spex refused (refused) or could not check (out_of_order, maybe_erased, maybe_repeated).", "reason")
	stepsDesc       = describe("steps_total", "Steps that Spex has answered, by what they did: step, began, adopted, resynced, unchanged, already_read, unknown, forgotten, out_of_order, maybe_erased or maybe_repeated.", "effect")
	remappedDesc    = describe("other_mapping_steps_total", "Steps of records that were read before with another mapping, and count as they were mapped then.")
	conformanceDesc = describe("judged_steps_total", "Steps that were added to histories, by their conformance.", "conformance")
	fieldsDesc      = describe("dropped_fields_total", "Unusable values in data and meta that the steps of an outbox were sent without.")
	waitingDesc     = describe("waiting_steps", "Steps that are read and not stored yet.")
	gapsDesc        = describe("gaps_total", "How often the source had lost records before they were read.")
	sourceUpDesc    = describe("source_up", "1 unless the source cannot be read, or reading makes no progress.")
	spexUpDesc      = describe("spex_up", "1 unless steps wait for Spex, or for its operator.")
	standbyDesc     = describe("standby", "1 while another copy does the work.")
	lagDescs        = map[source.Unit]*prometheus.Desc{
		source.Bytes:   describe("lag_bytes", "Bytes that the source has, and that are not confirmed."),
		source.Records: describe("lag_records", "Records that the source has, and that are not confirmed. With Kafka, only the partitions of this copy count. For an outbox, this is an upper bound."),
	}
)

// Conformances are the keys of Counts.Conformance, from good to bad.
var Conformances = []string{
	client.ConformanceOK, client.ConformanceUnchecked, client.ConformanceNew, client.ConformancePending, client.ConformanceUnclear,
	client.ConformanceForbidden,
}

// Collector returns the metrics of the run.
func (p *Pipeline) Collector() prometheus.Collector { return collector{p} }

type collector struct{ *Pipeline }

// Describe describes nothing, since the unit of the lag is not known yet.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (p collector) Collect(out chan<- prometheus.Metric) {
	put := func(d *prometheus.Desc, kind prometheus.ValueType, n int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, kind, float64(n), append([]string{p.Mapping.Name}, labels...)...)
	}
	c := p.Counts()
	put(recordsDesc, prometheus.CounterValue, c.Records)
	put(unmatchedDesc, prometheus.CounterValue, c.Unmatched)
	put(skippedDesc, prometheus.CounterValue, c.Bad, "bad")
	put(skippedDesc, prometheus.CounterValue, c.Incomplete, "incomplete")
	put(skippedDesc, prometheus.CounterValue, c.Edited, "edited")
	put(skippedDesc, prometheus.CounterValue, c.UnknownValues, "unknown_value")
	put(skippedDesc, prometheus.CounterValue, c.Orphans, "orphan")
	put(skippedDesc, prometheus.CounterValue, c.Unaccounted, "unaccounted")
	put(skippedDesc, prometheus.CounterValue, c.Refused, "refused")
	for _, effect := range [...]client.Effect{client.EffectOutOfOrder, client.EffectMaybeErased, client.EffectMaybeRepeated} {
		put(skippedDesc, prometheus.CounterValue, c.Effects[effect], Effects[effect])
	}
	put(remappedDesc, prometheus.CounterValue, c.OtherMapping)
	put(fieldsDesc, prometheus.CounterValue, c.DroppedFields)
	put(gapsDesc, prometheus.CounterValue, int64(c.Source.Gaps))
	for i, effect := range Effects {
		put(stepsDesc, prometheus.CounterValue, c.Effects[i], effect)
	}
	for _, conformance := range Conformances {
		put(conformanceDesc, prometheus.CounterValue, c.Conformance[conformance], conformance)
	}
	put(waitingDesc, prometheus.GaugeValue, c.Waiting)
	p.mu.Lock()
	sourceUp := c.Source.Err == nil && p.stall.reason == ""
	p.mu.Unlock()
	for d, on := range map[*prometheus.Desc]bool{sourceUpDesc: sourceUp, spexUpDesc: c.WaitsFor == "", standbyDesc: c.Source.Standby} {
		var n int64
		if on {
			n = 1
		}
		put(d, prometheus.GaugeValue, n)
	}
	if d := lagDescs[c.Source.LagUnit]; d != nil {
		put(d, prometheus.GaugeValue, c.Source.Lag)
	}
}
