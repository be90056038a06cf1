package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var (
	deviationsByState = describe("deviations_by_state", "The deviations that 'spex deviations' lists. Only the leader of the catalog reports them.", "namespace", "specification", "kind", "state")
	deviationsFailing = describe("deviations_failing", "Deviations that fail a gate: they are open or back, and on_error does not accept them. Only the leader of the catalog reports them.", "namespace", "specification")
	blindSpots        = describe("blind_spots", "Entries under NOT CHECKED that fail the gate. Only the leader of the catalog reports them.", "namespace", "specification", "kind")
)

// lists reports the list of deviations of each namespace.
func lists(all map[string]*spexv1.ListDeviationsResponse, gauge func(*prometheus.Desc, float64, ...string)) {
	for namespace, resp := range all {
		listCounts(namespace, triage.CountsOf(resp), gauge)
	}
}

// listCounts reports the counts of the list of a namespace.
func listCounts(namespace string, counts triage.Counts, gauge func(*prometheus.Desc, float64, ...string)) {
	report := func(desc *prometheus.Desc, n int, spec string, labels ...string) {
		if spec != protocol.DrillSpec {
			gauge(desc, float64(n), append([]string{namespace, spec}, labels...)...)
		}
	}
	for class, n := range counts.Deviations {
		report(deviationsByState, n, class.Spec, class.Kind, class.State)
	}
	for spec, n := range counts.Failing {
		report(deviationsFailing, n, spec)
	}
	for class, n := range counts.BlindSpots {
		report(blindSpots, n, class.Spec, class.Kind)
	}
}
