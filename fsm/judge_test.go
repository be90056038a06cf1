package fsm

import (
	"testing"

	"github.com/spexio/spex/fsm/reports"
	"github.com/spexio/spex/fsm/tally"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A judge needs no shard and no store.
func TestAJudgeStandsAlone(t *testing.T) {
	j := &judge{
		entry: &entryInfo{index: 1, now: 1, level: FeatureLevel}, lastRestore: new(lastRestore), specs: map[SpecKey]*specVersionState{},
		tallies: tally.Counts{}, reports: reports.New(), ledger: ledger.New(),
		catalogQueue: newTree(func(a, b *statev1.OutboxItem) bool { return a.GetId() < b.GetId() }),
	}
	version := j.specOrNew(SpecKey{Name: "order", Version: 1})
	version.define(&typesv1.Specification{
		Name: "order", InitialState: "new", FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION,
		Transitions: []*typesv1.Transition{{From: "new", Action: "pay", To: "paid"}, {From: "paid", Action: "ship", To: "shipped"}},
	})
	version.mode = typesv1.ModelMode_MODEL_MODE_LEARNING
	j.beginTallies(version.key, 1)
	rec, in := newInstance()
	rec.key, rec.spec, in.spec, in.history.first = Key{ID: "a"}, version.key, version.key, 1
	for _, c := range []struct {
		t    model.Transition
		want string
	}{
		{model.Init("new"), conformance.OK},
		{model.Transition{From: "new", Action: "ship", To: "shipped"}, conformance.Forbidden},
	} {
		if err := j.judgeStep(rec, version, c.t, stepRequest{}); err != nil {
			t.Fatal(err)
		}
		if got := version.conformanceOf(in); got != c.want {
			t.Errorf("after %v the instance is %s, want %s", c.t, got, c.want)
		}
	}
	if version.deviations.Len() != 1 || j.reports.Last() != 1 {
		t.Errorf("%d deviations and %d reports, want one of each", version.deviations.Len(), j.reports.Last())
	}
}
