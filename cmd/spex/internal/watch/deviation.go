package watch

import (
	"fmt"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/steptext"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// NewDeviationReader returns a function that turns a report into a deviation for a drill. The function
// returns false for a step that the specification allows, for a consequence of an earlier deviation, and
// for a report that repeats another one.
func NewDeviationReader() func(client.Report) (drill.Deviation, bool) {
	shown := newShown()
	return func(r client.Report) (drill.Deviation, bool) {
		if p := r.GetPossible(); p != nil {
			return drill.Deviation{
				Namespace: r.GetNamespace(), Spec: r.GetSpec(), Instance: r.GetInstance(), Seq: r.GetSeq(), ID: p.GetId(), Kind: view.KindName(r.GetKind()),
				What: p.GetTitle(), Why: p.GetWhy(), Title: view.PossibleToJSON(p).Caption(), Possible: true,
			}, true
		}
		if rule := r.GetFinding().GetRule(); rule != "" {
			return drill.Deviation{
				Namespace: r.GetNamespace(), Spec: r.GetSpec(), Instance: r.GetInstance(), Seq: r.GetSeq(), ID: r.GetDeviationId(), Kind: view.KindName(r.GetKind()),
				What: fmt.Sprintf("rule %s: %s", rule, strings.TrimPrefix(view.KindName(r.GetKind()), "rule_")), Why: r.GetExplanation(),
				Title: triage.FindingCaption(r.GetFinding()),
			}, true
		}
		e := reportToEvent(r)
		if e.Conformance == client.ConformanceNew || e.Consequence() || e.AlsoDeviation || shown.seen(e) {
			return drill.Deviation{}, false
		}
		return drill.Deviation{
			Namespace: e.Namespace, Spec: e.Spec, Instance: e.Instance, Seq: e.Seq, ID: r.GetDeviationId(), Kind: e.Kind, What: e.releasedWhat(), Why: e.Explanation,
			Title: e.caption(),
		}, true
	}
}

// releasedWhat returns what an instance did, in the words that programs know from the JSON of a drill.
func (e WatchJSON) releasedWhat() string {
	switch {
	case e.Kind == view.KindName(typesv1.ReportKind_REPORT_KIND_TIMEOUT):
		return "still in " + e.State
	case e.Transition == nil:
		return e.Kind
	case e.Kind == view.KindName(client.ReportLostStep):
		return view.ShowUnapplied(e.Transition.Action, e.Transition.To) + "  lost"
	}
	step := steptext.ForPrograms(e.Transition.From, e.Transition.Action, e.Transition.To)
	return step + "  " + view.ConformanceCell(e.Conformance).Text + e.circumstance()
}
