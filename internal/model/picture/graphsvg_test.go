package picture

import (
	"strings"
	"testing"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestDrawingShowsHowOften: beside each line stands how often it was taken, also where a long action would leave no room.
func TestDrawingShowsHowOften(t *testing.T) {
	long := "Determine the confirmation of the receipt of the form"
	g := &spexv1.GetGraphResponse{
		States: []*spexv1.GraphState{{}, {Name: "cart"}, {Name: long}},
		Lines: []*spexv1.GraphLine{
			{From: 0, To: 1, Actions: []*spexv1.GraphAction{{Action: "__initialisation__", Count: 7}}},
			{From: 1, To: 2, Actions: []*spexv1.GraphAction{{Action: long, Count: 1434}}},
			{From: 2, To: 1, Actions: []*spexv1.GraphAction{{Action: "__internal__", Label: "internal step", Count: 5}}},
		},
	}
	var out strings.Builder
	if err := WriteGraph(t.Context(), &out, "order", g); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{">1434</text>", ">internal step 5</text>"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the drawing lacks %s:\n%s", want, out.String())
		}
	}
}
