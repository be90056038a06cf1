package ingest

import (
	"reflect"
	"slices"
	"testing"
)

// A count that After forgets would let a gate pass after a new revision.
func TestCountsOfAnEarlierRunAreKept(t *testing.T) {
	earlier := Counts{Conformance: map[string]int64{"forbidden": 2}, Specs: []string{"order", "parcel"}}
	earlier.Effects[0] = 2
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
	if specs := (Counts{Specs: []string{"order"}}).After(earlier).Specs; !slices.Equal(specs, earlier.Specs) {
		t.Errorf("the specifications are %v", specs)
	}
}
