package ingest

import (
	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxFaults bounds the distinct faults that a run remembers.
const maxFaults = 1000

// Faults is the set of the forbidden transitions and broken rules that the responses of a run have named.
type Faults map[fault]bool

// fault is a rule or a transition of a specification.
type fault struct{ spec, rule, from, action, to string }

// add notes the faults of a step, if it is forbidden.
func (f Faults) add(r *spexv1.StepResponse) {
	if r.Conformance != client.ConformanceForbidden || len(f) >= maxFaults {
		return
	}
	f[fault{spec: r.Spec, from: r.FromState, action: r.Action, to: r.State}] = true
	for _, rule := range r.BrokenRules {
		f[fault{spec: r.Spec, rule: rule}] = true
	}
}

// Has reports whether a step of the run has had the fault of a deviation.
func (f Faults) Has(d *spexv1.DeviationInfo) bool {
	if d.GetRule() != "" {
		return f[fault{spec: d.GetSpec(), rule: d.GetRule()}]
	}
	t := d.GetTransition()
	return f[fault{spec: d.GetSpec(), from: t.GetFrom(), action: t.GetAction(), to: t.GetTo()}]
}
