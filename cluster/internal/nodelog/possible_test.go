package nodelog

import (
	"testing"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestAPossibleDeviationIsLoggedOnceAndHidesNoDeviation(t *testing.T) {
	l := newLab()
	step := &typesv1.PossibleDeviation{Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Transition: &typesv1.Transition{From: "a", Action: "go", To: "b"}, Reason: "close_steps"}
	rule := &typesv1.PossibleDeviation{Kind: typesv1.ReportKind_REPORT_KIND_RULE_BROKEN, Rule: "covered", Reason: "refused"}
	for _, p := range []*typesv1.PossibleDeviation{step, step, step, rule} {
		l.take("order", "b", "", &statev1.ReportRecord{Kind: typesv1.ReportKind_REPORT_KIND_POSSIBLE_DEVIATION, Possible: p})
	}
	l.take("order", "b", "forbidden", &statev1.ReportRecord{})
	l.want(t, 4, `level=WARN msg="an instance has a possible deviation`, `step="a --[go]-> b" reason=close_steps times=2`,
		"kind=rule_broken rule=covered reason=refused", "that its specification does not allow")
}
