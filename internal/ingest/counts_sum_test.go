package ingest

import (
	"reflect"
	"slices"
	"testing"
)

// A count that After forgets would let a gate pass after a new revision.
func TestCountsOfAnEarlierRunAreKept(t *testing.T) {
	earlier := Counts{Conformance: map[string]int64{"forbidden": 2}, Specs: []string{"order", "parcel"}}
	earlier.Effects[0], earlier.Faults = 2, Faults{{spec: "order", rule: "covered"}: true}
	for _, field := range reflect.ValueOf(&earlier).Elem().Fields() {
		if field.Kind() == reflect.Int64 {
			field.SetInt(2)
		}
	}
	sum := earlier.After(earlier)
	for about, field := range reflect.ValueOf(sum).Fields() {
		if field.Kind() == reflect.Int64 && field.Int() != 4 {
			t.Errorf("%s is %d", about.Name, field.Int())
		}
	}
	if sum.Effects[0] != 4 || sum.Conformance["forbidden"] != 4 {
		t.Errorf("the sums are %v and %v", sum.Effects, sum.Conformance)
	}
	if faults := (Counts{}).After(earlier).Faults; len(faults) != 1 {
		t.Errorf("the faults are %v", faults)
	}
	if specs := (Counts{Specs: []string{"order"}}).After(earlier).Specs; !slices.Equal(specs, earlier.Specs) {
		t.Errorf("the specifications are %v", specs)
	}
}
