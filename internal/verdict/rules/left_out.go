package rules

import (
	"maps"
	"slices"

	"github.com/spexio/spex/internal/spec"
)

// This file handles the fields that a sender has left out because a server would refuse them. The sender lists their names in the field
// spec.LeftOutKey. Such a field has no value, but it is not absent either: has() is unknown, and metadata does not stand in for it as a key.
// Its unknown value has the reason missing, and the text spec.LeftOutKey.

// leftOutOperand appears in the values of a finding in place of a field that the sender has left out.
const leftOutOperand = "(left out)"

// leftOutValue returns the unknown value of a field that the sender of the step seq has left out.
func leftOutValue(field string, seq uint64) value {
	return value{unknown: &unknownReason{reason: missing, field: field, text: spec.LeftOutKey, seq: seq}}
}

func (v value) isLeftOut() bool {
	return v.unknown != nil && v.unknown.reason == missing && v.unknown.text == spec.LeftOutKey
}

// leavesOut reports whether the sender may have left out a field that d lacks.
func (d Data) leavesOut(field string) bool {
	list, noted := d.get(spec.LeftOutKey)
	return noted && spec.LeftOutCovers(list, field)
}

// WithLeftOut returns d with its list of left-out fields extended by the list in other, which is the data of another report of the same
// step.
func (d Data) WithLeftOut(other Data) Data {
	own, _ := d.get(spec.LeftOutKey)
	more, _ := other.get(spec.LeftOutKey)
	if more == "" || more == own {
		return d
	}
	fields := map[string]string{}
	maps.Insert(fields, d.All())
	fields[spec.LeftOutKey] = spec.LeftOutList(slices.Concat(spec.LeftOutNames(own), spec.LeftOutNames(more)))
	return DataOf(fields)
}

// LeavingOut returns d with the values of some fields unknown.
func (d Data) LeavingOut(names []string) Data {
	if len(names) == 0 {
		return d
	}
	fields := maps.Collect(d.All())
	for _, name := range names {
		delete(fields, name)
	}
	fields[spec.LeftOutKey] = spec.LeftOutList(slices.Concat(spec.LeftOutNames(fields[spec.LeftOutKey]), names))
	return DataOf(fields)
}
