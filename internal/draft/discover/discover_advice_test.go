package discover

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func numberField(name string) map[string]typesv1.DataType {
	return map[string]typesv1.DataType{name: typesv1.DataType_DATA_TYPE_NUMBER}
}

// Forty orders exist, and sixty begin and are paid. The text in kind looks like a number.
func TestEveryHintThatHoldsIsProposed(t *testing.T) {
	for _, count := range []int{60, 80} {
		advice := mine.Advice{OnlyHints: true, Hints: []mine.Hint{{
			Rule:   mine.Rule{Rule: spec.Rule{Name: "selected", Actions: []string{"paid"}, When: `data.kind == "1"`, Require: "data.sure"}},
			Fields: map[string]typesv1.DataType{"kind": typesv1.DataType_DATA_TYPE_TEXT, "sure": typesv1.DataType_DATA_TYPE_BOOL}, Needs: 1,
		}}}
		meta := map[string]string{}
		for n := range count {
			name := fmt.Sprint("f", n%30)
			meta[name] = "100"
			rule := spec.Rule{Name: fmt.Sprint("h", n), Actions: []string{spec.Initialisation}, Require: fmt.Sprintf("meta.%s > %d", name, n)}
			advice.Hints = append(advice.Hints, mine.Hint{Rule: mine.Rule{Rule: rule}, Fields: numberField(name), Needs: 1})
		}
		var steps []*request
		for n := range 100 {
			id := fmt.Sprint("o", n)
			if n < 40 {
				steps = append(steps, &request{Id: id, ToState: "paid", Snapshot: true, Meta: meta})
				continue
			}
			data := map[string]string{"kind": fmt.Sprint(n % 3), "sure": "true"}
			steps = append(steps, &request{Id: id, ToState: "new", Begins: true, Meta: meta}, &request{Id: id, ToState: "paid", Data: data})
		}
		d, got := advisedDraftOf(t, Advice{Advice: advice}, steps)
		if !strings.HasPrefix(got, "data.sure (20)\nmeta.f0 > 0 (100)\n") || strings.Count(got, "meta.") != count {
			t.Errorf("%d hints give\n%s", count, got)
		}
		if len(d.Rules) != min(count+1, spec.MaxRules) {
			t.Errorf("%d hints give %d rules", count, len(d.Rules))
		}
	}
}

func TestPromiseOfADiscovery(t *testing.T) {
	steps := func(active int) (steps []*request) {
		for n := range 300 {
			id := fmt.Sprint("o", n)
			steps = append(steps, &request{Id: id, ToState: "new", Snapshot: true})
			if n < active {
				steps = append(steps, &request{Id: id, Action: "note", Once: &typesv1.Once{Key: 1}, Data: amount(n)}, &request{Id: id, ToState: "paid"})
			}
		}
		return append(steps, &request{Id: "o1", ToState: "new"}, &request{Id: "o2", Action: "note", Once: &typesv1.Once{Key: 2}, Data: amount(1)})
	}
	rule := spec.Rule{Name: "positive", Actions: []string{"note"}, Require: "data.amount > 0"}
	hint := mine.Hint{Rule: mine.Rule{Rule: rule}, Fields: numberField("amount")}
	advice := Advice{Advice: mine.Advice{OnlyHints: true, Hints: []mine.Hint{hint}}}
	d, _ := advisedDraftOf(t, advice, steps(100))
	rare := []mine.RareTransition{
		{Transition: spec.Transition{From: "paid", Action: "new", To: "new"}, Count: 1, Example: "o1"},
		{Transition: spec.Transition{From: "paid", Action: "note", To: "paid"}, Count: 1, Example: "o2"},
	}
	if d.HeldOut != (mine.HeldOut{Instances: 100, Flagged: 3}) || !slices.Equal(d.Rare, rare) {
		t.Errorf("a rule, a transition and a stay each flag one instance: %v, %v", d.HeldOut, d.Rare)
	}
	if !strings.Contains(string(d.Text), "# seen 100 times in new, seen once in paid\n") {
		t.Errorf("the stay lacks its counts:\n%s", d.Text)
	}
	advice.Stays = []spec.Stay{{Actions: []string{"note"}}}
	if d, _ := advisedDraftOf(t, advice, steps(100)); d.HeldOut.Flagged != 2 || !slices.Equal(d.Rare, rare[:1]) {
		t.Errorf("every state allows the stay: %v, %v", d.HeldOut, d.Rare)
	}
	if d, _ := advisedDraftOf(t, advice, steps(10)); d.HeldOut.Promises() || d.HeldOut.Instances != 10 {
		t.Errorf("adopted instances prove nothing: %v", d.HeldOut)
	}
}
