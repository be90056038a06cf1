package metrics

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/spexio/spex/internal/verdict/conformance"
)

// otherSpecs labels what has no series of its own. Its namespace is empty, which that of no specification is.
const otherSpecs = "(other)"

var (
	steps     = describe("steps_total", "Steps and initialisations by their final conformance: ok, new, unclear or forbidden. Unchecked steps count as ok here. The node that leads the shard counts them: add up all nodes.", "namespace", "specification", "conformance")
	timeouts  = describe("timeouts_total", "Times that the next step of an instance did not come in time.", "namespace", "specification")
	withdrawn = describe("timeouts_withdrawn_total", "Timeouts whose next step arrived late, but had happened in time.", "namespace", "specification")
	cleared   = describe("steps_withdrawn_total", "Forbidden steps whose verdict a late step has withdrawn. spex_steps_total still counts them as forbidden.", "namespace", "specification")
	results   = describe("rule_results_total", "Results of rules: passed, broken, overdue, unchecked, and withdrawn for broken and overdue results that a late step has taken back. Deviations are broken + overdue - withdrawn.", "namespace", "specification", "rule", "result")
	heldSteps = describe("steps_held_total", "Steps that had to wait for their causes.", "namespace", "specification")
	lostSteps = describe("steps_lost_total", "Held steps that could not be applied.", "namespace", "specification")
	lastStep  = describe("last_step_timestamp_seconds", "When a replica on this node stored the newest step: take the maximum of all nodes. It survives restarts, and is absent before the first step.", "namespace", "specification")
	unlisted  = describe("deviation_overflow_steps", "Deviating steps beyond the limit on kinds of deviations, on the shards that this node leads.", "namespace", "specification")
)

func (c collector) workflows(out chan<- prometheus.Metric) {
	if c.node.Workflows == nil {
		return
	}
	for spec, n := range c.node.Workflows() {
		emit := func(d *prometheus.Desc, kind prometheus.ValueType, v uint64, more ...string) {
			out <- prometheus.MustNewConstMetric(d, kind, float64(v), append([]string{spec.Namespace, cmp.Or(spec.Name, otherSpecs)}, more...)...)
		}
		emit(steps, prometheus.CounterValue, n.OK, conformance.OK)
		emit(steps, prometheus.CounterValue, n.New, conformance.New)
		emit(steps, prometheus.CounterValue, n.Unclear, conformance.Unclear)
		emit(steps, prometheus.CounterValue, n.Forbidden, conformance.Forbidden)
		emit(timeouts, prometheus.CounterValue, n.Timeouts)
		emit(withdrawn, prometheus.CounterValue, n.WithdrawnTimeouts)
		emit(cleared, prometheus.CounterValue, n.WithdrawnSteps)
		emit(heldSteps, prometheus.CounterValue, n.Held)
		emit(lostSteps, prometheus.CounterValue, n.Lost)
		emit(unlisted, prometheus.GaugeValue, n.Unlisted)
		for rule, r := range n.Rules {
			rule = cmp.Or(rule, otherSpecs)
			emit(results, prometheus.CounterValue, r.Passed, rule, "passed")
			emit(results, prometheus.CounterValue, r.Broken, rule, "broken")
			emit(results, prometheus.CounterValue, r.Overdue, rule, "overdue")
			emit(results, prometheus.CounterValue, r.Withdrawn, rule, "withdrawn")
			emit(results, prometheus.CounterValue, r.Unchecked, rule, "unchecked")
		}
		if n.LastStep > 0 {
			emit(lastStep, prometheus.GaugeValue, uint64(n.LastStep/1e9))
		}
	}
}
