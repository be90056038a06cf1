package watch

import (
	"testing"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The text has one line for a step, but hides neither its withdrawal nor a deviation after that.
func TestWatchShowsAStepThatIsForbiddenAgain(t *testing.T) {
	event := func(kind typesv1.ReportKind, f *typesv1.Finding) WatchJSON {
		return reportToEvent(client.Report{Report: &spexv1.Report{
			Kind: kind, Instance: "i", Seq: 2, Transition: &typesv1.Transition{}, Judgement: &typesv1.Judgement{}, Finding: f,
		}})
	}
	forbidden := event(client.ReportDeviation, nil)
	withdrawn := event(client.ReportWithdrawn, &typesv1.Finding{Kind: client.ReportDeviation, Withdrawn: true, Revised: true})
	shown := newShown()
	for i, e := range []WatchJSON{forbidden, withdrawn, forbidden} {
		if shown.seen(e) {
			t.Errorf("report %d is hidden", i+1)
		}
	}
	if !shown.seen(forbidden) {
		t.Error("a repetition is shown")
	}
}
