package instance

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func drawn(i InstanceHistoryJSON) string {
	var out strings.Builder
	drawInstance(&out, cli.Painter{}, i, 0)
	return out.String()
}

// The web UI and both clients run the same table.
func TestEachReasonShowsThatAnInstanceIsNotChecked(t *testing.T) {
	var table struct {
		Checked json.RawMessage
		Cases   []struct {
			Reason doubtJSON
		}
	}
	data, err := os.ReadFile("../../../../sdk/testdata/not_checked.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &table); err != nil {
		t.Fatal(err)
	}
	parse := func(text []byte) *spexv1.Instance {
		in := &spexv1.Instance{}
		if err := protojson.Unmarshal(text, in); err != nil {
			t.Fatal(err)
		}
		return in
	}
	with := func(fields *spexv1.Instance) InstanceJSON {
		in := parse(table.Checked)
		proto.Merge(in, fields)
		return InstanceToJSON(in)
	}
	for _, fields := range []*spexv1.Instance{{}, {NotChecked: &spexv1.NotChecked{}}, {LacksStep: true, OrderUnknown: true, NotChecked: &spexv1.NotChecked{}}} {
		i := with(fields)
		if i.conformanceCell().Text != "ok" || instanceNote(i).Text != "" || strings.Contains(drawn(InstanceHistoryJSON{InstanceJSON: i}), "checked") {
			t.Errorf("%v is not shown as checked", fields)
		}
	}
	for _, c := range table.Cases {
		want := c.Reason
		i := with(&spexv1.Instance{NotChecked: &spexv1.NotChecked{Reasons: []*spexv1.Doubt{{Kind: want.Kind, Label: want.Label, Text: want.Text}}}})
		if cell, note := i.conformanceCell().Text, instanceNote(i).Text; cell != "unchecked" || note != want.Label {
			t.Errorf("%s: the list has %q and %q", want.Kind, cell, note)
		}
		if text := drawn(InstanceHistoryJSON{InstanceJSON: i}); !strings.Contains(text, want.Text) || !slices.Equal(i.NotChecked, []doubtJSON{want}) {
			t.Errorf("%s: JSON has %v, and the text is\n%s", want.Kind, i.NotChecked, text)
		}
	}
}

func TestATransactionShowsItsPossibleDeviation(t *testing.T) {
	history := historyToJSON([]*spexv1.Step{
		{Seq: 2, Conformance: "ok", PossibleDeviations: []*typesv1.PossibleDeviation{{Title: "rule \x1b[31m", Why: "Too close.", Remedy: "Send versions."}}},
		{Seq: 3, Conformance: "ok", Fold: &spexv1.Fold{Seqs: []uint64{2, 3}, Conformance: "ok", InOrder: true}},
	})
	text := drawn(InstanceHistoryJSON{History: history})
	for _, want := range []string{"2-3", "unchecked", `possible deviation: rule \x1b[31m`, "Too close.", "Send versions."} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}
