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
		entry: &moment{applied: 1, now: 1, level: FeatureLevel}, lastRestore: new(lastRestore), specs: map[SpecKey]*specState{},
		tallies: tally.Counts{}, reports: reports.New(), ledger: ledger.New(),
		outbox: newTree(func(a, b *statev1.OutboxItem) bool { return a.GetId() < b.GetId() }),
	}
	p := j.specOrNew(SpecKey{Name: "order", Version: 1})
	p.define(&typesv1.Specification{
		Name: "order", InitialState: "new", FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION,
		Transitions: []*typesv1.Transition{{From: "new", Action: "pay", To: "paid"}, {From: "paid", Action: "ship", To: "shipped"}},
	})
	p.mode = typesv1.ModelMode_MODEL_MODE_LEARNING
	j.beginTallies(p.key, 1)
	rec, in := newInstance()
	rec.key, rec.spec, in.spec, in.history.first = Key{ID: "a"}, p.key, p.key, 1
	for _, c := range []struct {
		t    model.Transition
		want string
	}{
		{model.Init("new"), conformance.OK},
		{model.Transition{From: "new", Action: "ship", To: "shipped"}, conformance.Forbidden},
	} {
		if err := j.judgeStep(rec, p, c.t, request{}); err != nil {
			t.Fatal(err)
		}
		if got := p.conformanceOf(in); got != c.want {
			t.Errorf("after %v the instance is %s, want %s", c.t, got, c.want)
		}
	}
	if p.deviations.Len() != 1 || j.reports.Last() != 1 {
		t.Errorf("%d deviations and %d reports, want one of each", p.deviations.Len(), j.reports.Last())
	}
}
