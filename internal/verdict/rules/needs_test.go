package rules

import (
	"reflect"
	"testing"

	"github.com/spexio/spex/internal/feature"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestEachOperationSaysWhatItNeeds(t *testing.T) {
	field, action := []string{"f"}, []string{"a"}
	answers := map[string]Needs{
		"const":     {},
		"id":        {},
		"data":      {Fields: field},
		"previous":  {Fields: field, Previous: field},
		"meta":      {Meta: field},
		"time":      {Times: true},
		"state":     {State: true},
		"count":     {Totals: action, WholePast: true},
		"sum":       {Totals: action, WholePast: true, Fields: field},
		"last":      {Totals: action, WholePast: true, Fields: field},
		"last_time": {Totals: action, WholePast: true, Times: true},
	}
	for operator := range operandCounts {
		answers[operator] = Needs{}
	}
	for op := range feature.Operations() {
		want, answered := answers[op]
		if !answered {
			t.Errorf("what does %q read? Say it in Needs.add, and here", op)
		}
		in := &typesv1.Instruction{Op: op, Field: "f", Action: "a"}
		got := NeedsOf(&typesv1.Rule{Program: []*typesv1.Instruction{in, in}})
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%q needs %+v, want %+v", op, got, want)
		}
	}
}

func TestNeedsBeyondTheOperands(t *testing.T) {
	key := []string{"k"}
	sum := &typesv1.Instruction{Op: "sum", Action: "a", Term: []*typesv1.TermInstruction{{Op: "meta", Field: "k"}}}
	for rule, want := range map[*typesv1.Rule]Needs{
		nil:             {},
		{Per: key}:      {Keys: key},
		{ForEvery: key}: {Keys: key, WholePast: true},
		{Expect: key}:   {Times: true, WholePast: true},

		{Program: []*typesv1.Instruction{sum}}: {Meta: key, Totals: []string{"a"}, WholePast: true},
	} {
		if got := NeedsOf(rule); !reflect.DeepEqual(got, want) {
			t.Errorf("%v needs %+v, want %+v", rule, got, want)
		}
	}
}
