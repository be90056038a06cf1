package ledger

import (
	"testing"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestAStepThatIsAccusedAgainStaysTheExample: all reports have one time, as those of one log entry do.
func TestAStepThatIsAccusedAgainStaysTheExample(t *testing.T) {
	l, now := New(), epoch.UnixNano()
	report := func(id string, withdrawn bool) {
		r := &statev1.ReportRecord{
			Kind: Broken, Spec: &statev1.SpecKey{Namespace: "shop", Name: "order", Version: 1}, Time: now, Revisable: !withdrawn,
			Step: &statev1.StepRef{Key: &statev1.Key{Id: id}, Seq: 2}, Finding: &typesv1.Finding{Kind: Broken, Rule: "once", Withdrawn: withdrawn, Revised: withdrawn},
		}
		if withdrawn {
			r.Kind, r.StepTime = typesv1.ReportKind_REPORT_KIND_WITHDRAWN, now
		}
		l.TakeDated(r)
	}
	others := []string{"b", "c", "d", "e", "f"}
	report("a", false)
	for _, id := range others { // they push the first finding out
		report(id, false)
	}
	report("a", true)
	report("a", false)
	for _, id := range others {
		report(id, true)
	}
	e := l.Of("shop", "order")[0]
	if e.Example().GetStep().GetKey().GetId() != "a" || e.First.GetStep().GetKey().GetId() != "a" {
		t.Errorf("the example is %v, and the first finding %v", e.Example(), e.First)
	}
	if course := e.Course.Flat(); len(course) != 2 || course[0] != minuteOf(now) || course[1] != 1 {
		t.Errorf("the course is %v", course)
	}
}
