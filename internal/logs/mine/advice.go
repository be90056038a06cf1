package mine

import (
	"regexp"
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// Advice is what a caller knows of the meaning of the steps. The zero value changes nothing.
type Advice struct {
	Hints []Hint
	// HeldOut, unless it is nil, is the promise. A caller that has learned the hints from the instances must hold some out itself.
	HeldOut *HeldOut
	// OnlyTimes leaves out all mined rules but deadlines and timeouts, and saves the search for them.
	OnlyTimes bool
	// Ignored has the actions for which no rule is mined.
	Ignored []string
	// Drops and Doubts may be nil. They say which mined rules are left out, and which are only comments. With Doubts, few comments are written.
	Drops, Doubts func(Rule) bool
}

// A Hint is a rule that is expected, and so needs less evidence. Its description has no full stop. An instance supports it
// only with a step that its When selects. A hint about the beginning is also tried on the metadata of adopted instances.
type Hint struct {
	spec.Rule
	// Numbers, Texts and Bools have the fields that it reads. They get that type, whatever their values look like.
	Numbers, Texts, Bools []string
	// It is proposed if it held in Needs instances, and at most one in OneIn broke it.
	Needs, OneIn int
	// A hint that is broken more often is a comment, unless it is Tentative.
	Tentative bool
}

// maxDoubted bounds the mined rules that stand as comments, with Advice.Doubts.
const maxDoubted = 4

var hintForm = form{name: "expected"}

var (
	totalOperand = regexp.MustCompile(`(^|[^\w."])(sum|count|last)[.\[]`)
	stateOperand = regexp.MustCompile(`(^|[^\w."])state\b`)
)

// types returns the types of the fields that hints read.
func (a Advice) types() map[string]typesv1.DataType {
	types := map[string]typesv1.DataType{}
	declare := func(kind typesv1.DataType, names []string) {
		for _, name := range names {
			types[name] = kind
		}
	}
	for _, h := range a.Hints {
		declare(numberType, h.Numbers)
		declare(textType, h.Texts)
		declare(boolType, h.Bools)
	}
	return types
}

// advised returns the hints, and the mined candidates that the advice leaves.
func (a Advice) advised(mined []*candidate, known fields) (list []*candidate) {
	for _, h := range a.Hints {
		c := &candidate{form: hintForm, hint: &h, Rule: Rule{Rule: h.Rule, Hinted: true}}
		c.totals = totalOperand.MatchString(h.Require + " " + h.When)
		c.readsState = stateOperand.MatchString(h.Require + " " + h.When)
		for _, name := range slices.Concat(h.Numbers, h.Texts, h.Bools) {
			c.fields = append(c.fields, known[name])
		}
		list = append(list, c)
	}
	isIgnored := func(action string) bool { return slices.Contains(a.Ignored, action) }
	for _, c := range mined {
		had := len(c.Actions)
		if c.Actions = slices.DeleteFunc(c.Actions, isIgnored); (had == 0 || len(c.Actions) > 0) && (a.Drops == nil || !a.Drops(c.Rule)) {
			c.doubts, list = a.Doubts, append(list, c)
		}
	}
	return list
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

// shortened bounds the comments.
func (a Advice) shortened(others []*candidate) []*candidate {
	mined := 0
	return slices.DeleteFunc(others, func(c *candidate) bool {
		if c.hint == nil {
			mined++
		}
		return a.Doubts != nil && c.hint == nil && mined > maxDoubted
	})
}
