package mapping

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const adviseBegins = "Give begins the condition that a record creates its instance, or write 'begins: true' if the source has each instance from its start"

// beginsAlways reports whether the condition under begins reads nothing, as with "begins: true".
func (s *Step) beginsAlways() bool {
	return s.begins != nil && len(s.begins.Paths()) == 0 && !s.begins.ReadsItem()
}

// hasWholeHistory reports whether a step that begins its instance says only that the source has the whole history. If its when chooses
// some records, and another step of its specification begins nothing, then the chosen records are those that create an instance.
func (m *Mapping) hasWholeHistory(s *Step) bool {
	isOrdinary := func(o *Step) bool { return o.Spec == s.Spec && !o.beginsAlways() }
	return s.beginsAlways() && (s.tellsOfRows() || !slices.ContainsFunc(m.Steps, isOrdinary))
}

// WithoutBegins returns a warning for each specification whose new instances would be adopted for lack of begins, so that rules stay
// unchecked. For a specification that is not declared, it can only tell that the mapping has data for rules.
func (p *Mapper) WithoutBegins() (warnings []string) {
	if p.m.Unknown != Adopt {
		return nil
	}
	for _, name := range p.m.Specs() {
		steps := slices.DeleteFunc(slices.Clone(p.m.Steps), func(s *Step) bool { return s.Spec != name })
		tellsPast := func(s *Step) bool { return s.begins != nil || s.once }
		if len(steps) == 0 || slices.ContainsFunc(steps, tellsPast) {
			continue
		}
		lack := fmt.Sprintf("%s: no step of %s has begins", steps[0].Place, name)
		d := p.declared[name]
		if d == nil && slices.ContainsFunc(steps, func(s *Step) bool { return len(s.data) > 0 }) {
			warnings = append(warnings, fmt.Sprintf("%s, so rules that read earlier steps may stay unchecked; --spec FILE tells which. %s", lack, adviseBegins))
		}
		if names := d.rulesThatNeedBeginning(); len(names) > 0 {
			warnings = append(warnings, fmt.Sprintf("%s, so Spex adopts new instances as if they had earlier steps, and cannot fully check %s. %s",
				lack, wording.List(names, "and"), adviseBegins))
		}
	}
	return warnings
}

// version is a lookup.Version.
type version struct {
	*lookup.Table
	*rules.Set
}

// rulesThatNeedBeginning returns the rules that remember steps which a new instance, by its first record, may have had. d may be nil.
func (d *declared) rulesThatNeedBeginning() (names []string) {
	if d == nil || d.GetInitialState() == "" {
		return nil
	}
	table := lookup.New(d.Specification)
	beginnings := lookup.Beginnings{Table: table, Judges: lookup.Judges(d.Specification), Version: version{table, rules.New(d.Specification)}}
	var unseen []string
	for _, action := range table.Actions(d.GetInitialState()) {
		b := beginnings.Of(lookup.FirstRecord{Action: action})
		if b.Age != lookup.MustBeNew {
			earlier, _ := table.Meanwhile(d.GetInitialState(), cmp.Or(b.UnseenUpTo, d.GetInitialState()))
			unseen = slices.Concat(unseen, earlier, b.Maybe)
		}
	}
	for _, r := range d.GetRules() {
		alone := &typesv1.Specification{Transitions: d.GetTransitions(), Data: d.GetData(), Rules: []*typesv1.Rule{r}}
		if rules.New(alone).Remembers(unseen) {
			names = append(names, fmt.Sprintf("the rule %s", r.GetName()))
		}
	}
	return names
}
