package protocol

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file trims the data and the metadata of a step to what a server takes, so that an unusable field does not cost the step.

// FitFields leaves out the fields of data and meta that a server would refuse: first the malformed ones, then the largest until the rest
// fits. It names them under spec.LeftOutKey, together with the names that are there already. unusable has the names of data fields that
// the caller has left out itself.
//
// FitFields returns the sorted names of the lost fields, those of unusable included, such as "data.note" and "meta.x". It replaces the
// maps of the step, and never changes them.
func FitFields(step *spexv1.TransitionRequest, unusable ...string) (dropped []string) {
	var ofData, ofMeta []string
	step.Data, ofData = data.fit(step.Data, unusable)
	step.Meta, ofMeta = meta.fit(step.Meta, nil)
	return append(ofData, ofMeta...)
}

// FitMeta is FitFields for metadata alone. unusable has the names of its fields that the caller has left out itself.
func FitMeta(fields map[string]string, unusable ...string) (kept map[string]string, dropped []string) {
	return meta.fit(fields, unusable)
}

// kind has the limits of data or of metadata.
type kind struct {
	prefix    string
	maxFields int
	check     func(map[string]string) error
}

var (
	data = kind{"data.", spec.MaxDataFields, spec.CheckData}
	meta = kind{"meta.", spec.MaxMetaKeys, spec.CheckMeta}
)

func (k kind) fit(fields map[string]string, unusable []string) (kept map[string]string, dropped []string) {
	if len(unusable) == 0 && k.check(fields) == nil {
		return fields, nil
	}
	var earlier []string
	lost := slices.Clone(unusable)
	kept = map[string]string{}
	for name, value := range fields {
		switch {
		case name == spec.LeftOutKey:
			earlier = spec.LeftOutNames(value)
		case k.check(map[string]string{name: value}) != nil:
			lost = append(lost, name)
		default:
			kept[name] = value
		}
	}
	largestFirst := slices.SortedFunc(maps.Keys(kept), func(a, b string) int {
		return cmp.Or(cmp.Compare(len(b)+len(kept[b]), len(a)+len(kept[a])), strings.Compare(a, b))
	})
	for {
		if len(largestFirst) < k.maxFields { // there is a place for the key
			kept[spec.LeftOutKey] = spec.LeftOutList(slices.Concat(earlier, lost))
			if k.check(kept) == nil { // at the latest when the key is alone
				break
			}
		}
		delete(kept, largestFirst[0])
		lost = append(lost, largestFirst[0])
		largestFirst = largestFirst[1:]
	}
	slices.Sort(lost)
	for _, name := range slices.Compact(lost) {
		dropped = append(dropped, k.prefix+name)
	}
	return kept, dropped
}
