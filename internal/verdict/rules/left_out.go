package rules

import (
	"maps"
	"slices"

	"github.com/spexio/spex/internal/verdict/leftout"
)

// A sender leaves out a field that a server would refuse, and names it under leftout.Key. Such a field has no value, but it is not
// absent either: has() is unknown, and metadata does not stand in for it as a key. Its cause has the reason missing, and the text
// leftout.Key.

// leftOutOperand stands for such a field in the values of a finding.
const leftOutOperand = "(left out)"

func leftOutValue(field string, seq uint64) value {
	return value{unknown: &cause{reason: missing, field: field, text: leftout.Key, seq: seq}}
}

func (v value) isLeftOut() bool {
	return v.unknown != nil && v.unknown.reason == missing && v.unknown.text == leftout.Key
}

// leavesOut reports whether the sender may have left out a field that d lacks.
func (d Data) leavesOut(field string) bool {
	list, noted := d.get(leftout.Key)
	return noted && leftout.Covers(list, field)
}

// WithLeftOut returns d with a note that also names the fields which another account of the same step has left out.
func (d Data) WithLeftOut(other Data) Data {
	own, _ := d.get(leftout.Key)
	more, _ := other.get(leftout.Key)
	if more == "" || more == own {
		return d
	}
	fields := map[string]string{}
	maps.Insert(fields, d.All())
	fields[leftout.Key] = leftout.List(slices.Concat(leftout.Names(own), leftout.Names(more)))
	return DataOf(fields)
}
