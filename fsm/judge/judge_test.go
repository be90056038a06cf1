package judge

import (
	"testing"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/tally"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A judge needs no shard and no store.
func TestAJudgeStandsAlone(t *testing.T) {
	j := &Judge{
		Entry: &machine.EntryInfo{Index: 1, Now: 1, Level: feature.Newest}, LastRestore: new(LastRestore), Specs: map[machine.SpecKey]*SpecVersionState{},
		Tallies: tally.Counts{}, Reports: reports.New(), Ledger: ledger.New(),
		CatalogQueue: machine.NewTree(func(a, b *statev1.OutboxItem) bool { return a.GetId() < b.GetId() }),
	}
	version := j.SpecOrNew(machine.SpecKey{Name: "order", Version: 1})
	version.Define(&typesv1.Specification{
		Name: "order", InitialState: "new", FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION,
		Transitions: []*typesv1.Transition{{From: "new", Action: "pay", To: "paid"}, {From: "paid", Action: "ship", To: "shipped"}},
	})
	version.Mode = typesv1.ModelMode_MODEL_MODE_LEARNING
	j.BeginTallies(version.Key, 1)
	rec, in := NewInstance()
	rec.Key, rec.Spec, in.Spec, in.History.First = machine.Key{ID: "a"}, version.Key, version.Key, 1
	for _, c := range []struct {
		t    model.Transition
		want string
	}{
		{model.Init("new"), conformance.OK},
		{model.Transition{From: "new", Action: "ship", To: "shipped"}, conformance.Forbidden},
	} {
		if err := j.JudgeStep(rec, version, c.t, StepRequest{}); err != nil {
			t.Fatal(err)
		}
		if got := version.ConformanceOf(in); got != c.want {
			t.Errorf("after %v the instance is %s, want %s", c.t, got, c.want)
		}
	}
	if version.Deviations.Len() != 1 || j.Reports.Last() != 1 {
		t.Errorf("%d deviations and %d reports, want one of each", version.Deviations.Len(), j.Reports.Last())
	}
}
