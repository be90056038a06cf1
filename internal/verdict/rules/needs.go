package rules

import (
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Needs is what a compiled rule reads, also in the terms of its sums. Each list has a name once, in the order of the rule.
type Needs struct {
	// Fields has the fields that the rule reads of any step, and Previous those of them that it reads as last.FIELD.
	Fields, Previous []string
	// Meta has the fields of the metadata. Keys has those of per and for_every, which a step or the metadata may give.
	Meta, Keys []string
	// Totals has the actions of whose earlier steps the rule reads a count, a sum, the last value or the last time.
	Totals []string
	// Times is set if the rule depends on when steps happened, and State if it reads the state.
	Times, State bool
	// WholePast is set if any earlier step may matter, however many have followed it: for totals, for_every and deadlines.
	WholePast bool
}

// Remembers reports whether the rule depends on earlier steps.
func (n Needs) Remembers() bool { return n.WholePast || len(n.Previous) > 0 }

// NeedsOf returns what a compiled rule reads. The rule may be nil.
func NeedsOf(r *typesv1.Rule) Needs {
	n := Needs{Keys: slices.Concat(r.GetPer(), r.GetForEvery()), Times: len(r.GetExpect()) > 0}
	for _, in := range Instructions(r.GetProgram()) {
		n.add(in)
	}
	n.WholePast = len(n.Totals)+len(r.GetForEvery())+len(r.GetExpect()) > 0
	return n
}

func (n *Needs) add(in *typesv1.Instruction) {
	switch in.GetOp() {
	case "data":
		n.Fields = withName(n.Fields, in.Field)
	case "previous":
		n.Fields = withName(n.Fields, in.Field)
		n.Previous = withName(n.Previous, in.Field)
	case "meta":
		n.Meta = withName(n.Meta, in.Field)
	case "count":
		n.Totals = withName(n.Totals, in.Action)
	case "sum", "last":
		n.Totals = withName(n.Totals, in.Action)
		n.Fields = withName(n.Fields, in.Field)
	case "last_time":
		n.Totals = withName(n.Totals, in.Action)
		n.Times = true
	case "time":
		n.Times = true
	case "state":
		n.State = true
	}
}

// withName returns a list that has a name, unless the name is empty.
func withName(list []string, name string) []string {
	if name == "" || slices.Contains(list, name) {
		return list
	}
	return append(list, name)
}
