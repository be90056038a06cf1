package mine

import (
	"maps"
	"regexp"
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Advice is what a caller knows of the meaning of the steps. The zero value changes nothing.
type Advice struct {
	// OnlyHints has Hints tried in the place of a search.
	OnlyHints bool
	Hints     []Hint
	// HeldOut, unless it is nil, is the promise. A caller that has learned the hints from the instances must hold some out itself.
	HeldOut *HeldOut
}

// A Hint is a rule or a timeout that is expected, and so needs less evidence. Its description has no full stop. An instance supports it
// only with a step that its When selects. A hint about the beginning is also tried on the metadata of adopted instances.
type Hint struct {
	Rule
	// Fields has those that it reads. They get that type, whatever their values look like.
	Fields map[string]typesv1.DataType
	// It is proposed if it held in Needs instances, and at most one in OneIn broke it.
	Needs, OneIn int
	// A hint that is broken more often is a comment, unless it is Tentative.
	Tentative bool
	// Counted is set if Rule has its evidence already, from more than the steps show.
	Counted bool
}

var hintForm = form{name: "expected"}

var (
	totalOperand = regexp.MustCompile(`(^|[^\w."])(sum|count|last)[.\[]`)
	stateOperand = regexp.MustCompile(`(^|[^\w."])state\b`)
)

// types returns the types of the fields that hints read.
func (a Advice) types() map[string]typesv1.DataType {
	types := map[string]typesv1.DataType{}
	for _, h := range a.Hints {
		maps.Copy(types, h.Fields)
	}
	return types
}

// candidates returns those of the hints, and those that a search of the sample finds.
func (a Advice) candidates(s *sample) (list []*candidate) {
	for _, h := range a.Hints {
		c := &candidate{form: hintForm, hint: &h, Rule: h.Rule}
		c.Hinted = true
		if h.State != "" {
			c.form = timeoutForm
		}
		c.totals = totalOperand.MatchString(h.Require + " " + h.When)
		c.readsState = stateOperand.MatchString(h.Require + " " + h.When)
		for _, name := range slices.Sorted(maps.Keys(h.Fields)) {
			c.fields = append(c.fields, s.fields[name])
		}
		list = append(list, c)
	}
	if a.OnlyHints {
		return list
	}
	return append(list, s.candidates()...)
}

// grade is that of a hint with a support.
func (h *Hint) grade(support, broken int) grade {
	switch {
	case support >= h.Needs && broken*h.OneIn <= support+broken:
		return holds
	case broken > 0 && !h.Tentative:
		return nearly
	}
	return refuted
}
