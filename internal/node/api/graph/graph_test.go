package graph

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// shop returns a model with a busy way, rare ones and one that nobody took, and a deviation from a rare state.
func shop(rare int) (*spexv1.GetModelResponse, []*spexv1.DeviationInfo) {
	m := &spexv1.GetModelResponse{Info: &spexv1.ModelInfo{Spec: "shop", SpecVersion: 2, Version: 5}}
	add := func(from, action, to string, n uint64) {
		m.Transitions = append(m.Transitions, &typesv1.Transition{From: from, Action: action, To: to})
		m.Activity = append(m.Activity, &spexv1.Activity{Count: n})
	}
	add("", "__initialisation__", "cart", 1000)
	add("cart", "checkout", "paid", 1000)
	add("paid", "ship", "shipped", 990)
	add("paid", "refund", "refunded", 0)
	for i := range rare {
		add("paid", fmt.Sprint("look ", i), fmt.Sprint("rare ", i), 1)
	}
	return m, []*spexv1.DeviationInfo{
		{SpecVersion: 2, Transition: &typesv1.Transition{From: "rare 3", Action: "ship", To: "lost"}, Conformance: "forbidden", Count: 2},
		{SpecVersion: 1, Transition: &typesv1.Transition{From: "old", Action: "ship", To: "lost"}, Conformance: "forbidden", Count: 2},
	}
}

// text writes the lines of a graph, in their order.
func text(g *spexv1.GetGraphResponse) string {
	var out []string
	for _, l := range g.GetLines() {
		for _, a := range l.GetActions() {
			out = append(out, strings.TrimSpace(fmt.Sprintf("%s>%s>%s %s", g.States[l.From].Name, a.Action, g.States[l.To].Name, strings.TrimPrefix(l.Mark.String(), "GRAPH_MARK_"))))
		}
	}
	return strings.ReplaceAll(strings.Join(out, ", "), " UNSPECIFIED", "")
}

func TestViews(t *testing.T) {
	model, deviations := shop(100)
	for _, test := range []struct {
		name string
		req  *spexv1.GetGraphRequest
		want string
	}{
		{"main", &spexv1.GetGraphRequest{View: spexv1.GraphView_GRAPH_VIEW_MAIN}, ">__initialisation__>cart, cart>checkout>paid, paid>ship>shipped"},
		{"deviations", &spexv1.GetGraphRequest{View: spexv1.GraphView_GRAPH_VIEW_DEVIATIONS}, ">__initialisation__>cart, cart>checkout>paid, paid>look 3>rare 3, rare 3>ship>lost VIOLATES"},
		{"around", &spexv1.GetGraphRequest{Around: &typesv1.Transition{From: "rare 3", Action: "ship", To: "lost"}}, "paid>look 3>rare 3, rare 3>ship>lost VIOLATES"},
	} {
		t.Run(test.name, func(t *testing.T) {
			g, fits, err := Of(t.Context(), test.req, model, deviations)
			if err != nil || !fits || text(g) != test.want {
				t.Errorf("got %q, %t, %v", text(g), fits, err)
			}
			if g.GetTotal() != 105 || int(g.GetShown()) != strings.Count(test.want, ",")+1 {
				t.Errorf("%d of %d", g.GetShown(), g.GetTotal())
			}
		})
	}
	all, _, err := Of(t.Context(), &spexv1.GetGraphRequest{}, model, deviations)
	if err != nil || all.GetShown() != 105 || !strings.Contains(text(all), "paid>refund>refunded NEVER") || all.GetShare() != 1 {
		t.Errorf("all: %d, %v", all.GetShown(), err)
	}
}

// TestBoxesAndLabelsHavePlaces: no two boxes overlap, everything is on the sheet, and the same input gives the same
// places.
func TestBoxesAndLabelsHavePlaces(t *testing.T) {
	model, deviations := shop(12)
	g, _, err := Of(t.Context(), &spexv1.GetGraphRequest{}, model, deviations)
	if err != nil {
		t.Fatal(err)
	}
	for i, a := range g.GetStates() {
		if a.X-a.Width/2 < 0 || a.Y-a.Height/2 < 0 || a.X+a.Width/2 > g.Width || a.Y+a.Height/2 > g.Height {
			t.Errorf("%v is outside", a)
		}
		for _, b := range g.GetStates()[:i] {
			if max(a.X-b.X, b.X-a.X) < (a.Width+b.Width)/2 && max(a.Y-b.Y, b.Y-a.Y) < (a.Height+b.Height)/2 {
				t.Errorf("%v covers %v", a, b)
			}
		}
	}
	again, _, _ := Of(t.Context(), &spexv1.GetGraphRequest{}, model, deviations)
	if !proto.Equal(g, again) {
		t.Error("the same model has another picture")
	}
}

func TestLargeGraphsAreRefused(t *testing.T) {
	model, _ := shop(MaxStates)
	if _, fits, err := Of(t.Context(), &spexv1.GetGraphRequest{}, model, nil); fits || err != nil {
		t.Errorf("fits %t, %v", fits, err)
	}
}

func TestWay(t *testing.T) {
	model, deviations := Way(&spexv1.GetHistoryResponse{Instance: &spexv1.Instance{Spec: "shop", SpecVersion: 2}, Steps: []*spexv1.Step{ // the newest first
		{FromState: "paid", Action: "look", State: "paid", Conformance: "ok"},
		{FromState: "paid", Action: "look", State: "paid", Conformance: "ok"},
		{FromState: "cart", Action: "__missed__", State: "paid", Conformance: "ok", Kind: typesv1.StepKind_STEP_KIND_SET_ASIDE},
		{FromState: "cart", Action: "steal", State: "paid", Conformance: "forbidden"},
		{Action: "__initialisation__", State: "cart", Conformance: "ok"},
	}})
	g, _, err := Of(t.Context(), &spexv1.GetGraphRequest{}, model, deviations)
	if want := ">__initialisation__>cart, paid>look>paid, cart>steal>paid VIOLATES"; err != nil || text(g) != want || g.Lines[1].Actions[0].Count != 2 {
		t.Errorf("got %q, %v", text(g), err)
	}
}

// The conformance alone marks a deviation, even one that a learning model has taken.
func TestMarks(t *testing.T) {
	step := &typesv1.Transition{From: "a", Action: "go", To: "b"}
	for _, test := range []struct {
		conformance, want string
		model             []*typesv1.Transition
	}{
		{"forbidden", "VIOLATES", nil},
		{"forbidden", "VIOLATES", []*typesv1.Transition{step}},
		{"new", "UNKNOWN", nil},
		{"unclear", "UNKNOWN", nil},
	} {
		d := &spexv1.DeviationInfo{Transition: step, Conformance: test.conformance, Verdict: typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT}
		g, _, err := Of(t.Context(), &spexv1.GetGraphRequest{}, &spexv1.GetModelResponse{Transitions: test.model}, []*spexv1.DeviationInfo{d})
		if want := "a>go>b " + test.want; err != nil || text(g) != want {
			t.Errorf("%s: got %q, %v, want %q", test.conformance, text(g), err, want)
		}
	}
}
