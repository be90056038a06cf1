package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/spexio/spex/internal/verdict/triage"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var (
	deviationsByState = describe("deviations_by_state", "The deviations that 'spex deviations' lists. Only the leader of the catalog reports them.", "namespace", "specification", "kind", "state")
	deviationsFailing = describe("deviations_failing", "Deviations that fail a gate: they are open or back, and on_error does not accept them. Only the leader of the catalog reports them.", "namespace", "specification")
	blindSpots        = describe("blind_spots", "Things that were not checked. Only the leader of the catalog reports them.", "namespace", "specification", "kind")
)

// lists reports the list of deviations of each namespace.
func lists(all map[string]*spexv1.ListDeviationsResponse, gauge func(*prometheus.Desc, float64, ...string)) {
	type series struct {
		desc              *prometheus.Desc
		spec, kind, state string
	}
	for namespace, resp := range all {
		counts := map[series]float64{}
		for _, c := range resp.GetChecked() {
			counts[series{desc: deviationsFailing, spec: c.GetSpec()}] = 0
		}
		for _, d := range resp.GetList() {
			counts[series{deviationsByState, d.GetSpec(), d.GetKind(), d.GetState()}]++
			counts[series{desc: deviationsFailing, spec: d.GetSpec()}] += one(d.GetFails())
		}
		for _, b := range resp.GetBlindSpots() {
			counts[series{desc: blindSpots, spec: b.GetSpec(), kind: b.GetKind()}]++
		}
		if resp.GetListTruncated() { // the counts lack what had no room
			counts[series{desc: blindSpots, kind: triage.Truncated}] = 1
		}
		for s, n := range counts {
			labels := []string{namespace, s.spec}
			for _, more := range []string{s.kind, s.state} {
				if more != "" {
					labels = append(labels, more)
				}
			}
			if s.spec != protocol.DrillSpec {
				gauge(s.desc, n, labels...)
			}
		}
	}
}
