package rules

import (
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Needs lists the inputs of a compiled rule, including the inputs of the expressions that it sums. For "data.amount <= sum.pay.amount",
// Fields is [amount] and Totals is [pay]. Each list has a name once, in the order in which the rule uses them.
type Needs struct {
	// Fields lists the data fields that the rule reads of any step. Previous lists the ones that it reads as last.FIELD.
	Fields, Previous []string
	// Meta lists the metadata fields that the rule reads. Keys lists the fields of per and for_every, which a step or the metadata may
	// give.
	Meta, Keys []string
	// Totals lists the actions for which the rule reads a count, a sum, the last value or the last time of the earlier steps.
	Totals []string
	// Times is set if the rule depends on when steps happened, and State if it reads the state.
	Times, State bool
	// WholePast is set if any earlier step may matter, however many have followed it: for totals, for_every and deadlines.
	WholePast bool
}

// NeedsOf returns what a compiled rule reads. The rule may be nil.
func NeedsOf(r *typesv1.Rule) Needs {
	n := Needs{Keys: slices.Concat(r.GetPer(), r.GetForEvery()), Times: len(r.GetExpect()) > 0}
	for _, in := range Instructions(r.GetProgram()) {
		n.add(in)
	}
	n.WholePast = len(n.Totals)+len(r.GetForEvery())+len(r.GetExpect()) > 0
	return n
}

// add records what one instruction reads.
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

// withName appends name to list, unless it is empty or already there.
func withName(list []string, name string) []string {
	if name == "" || slices.Contains(list, name) {
		return list
	}
	return append(list, name)
}
