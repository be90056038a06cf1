package triage

import (
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestADeadlineThatADrillCannotWaitFor(t *testing.T) {
	id := TimeLimit{Rule: "once"}.NotAwaited("order").Id
	for name, c := range map[string]struct {
		mark         *statev1.Decision
		named        bool
		open, marked int
	}{
		"nobody asks for it":   {},
		"a mark names it":      {named: true, open: 1},
		"it is known":          {mark: &statev1.Decision{State: Known}, marked: 1},
		"its mark has expired": {mark: &statev1.Decision{State: Known, Until: nanos(at(5))}},
	} {
		w := newWorld()
		w.def.Rules[0].Expect, w.def.Timeouts[0].Timeout = []string{"pay"}, durationpb.New(1)
		w.Specs["order"] = Spec{Versions: w.Specs["order"].Versions, Decision: func(asked string) *statev1.Decision {
			return map[string]*statev1.Decision{id: c.mark}[asked]
		}}
		missed := w.happens(ledger.Key{Spec: "order", Version: 1, Kind: ledger.Overdue, Rule: "once"}, 2)
		if c.named {
			w.req.Ids = []string{id, missed.Id}
		}
		list := w.list()
		if len(list.BlindSpots) != c.open || len(list.MarkedBlindSpots) != c.marked || !list.List[0].Fails {
			t.Errorf("%s: %v", name, list)
		}
	}
}

func TestEachTimeLimitHasAnIDOfItsOwn(t *testing.T) {
	ids := map[string]bool{}
	for _, spec := range []string{"order", "job"} {
		for _, limit := range []TimeLimit{{}, {Rule: "a"}, {Rule: "b"}, {State: "a"}, {State: "b"}} {
			ids[limit.NotAwaited(spec).Id] = true
		}
	}
	if len(ids) != 10 {
		t.Error(ids)
	}
}
