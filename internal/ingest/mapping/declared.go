package mapping

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// NoState is the state that a mapping may give for null. A specification lacks it if null is a fault, so that is no misspelling.
const NoState = "none"

// declared has the names in a specification.
type declared struct {
	*typesv1.Specification
	// actions and states are sorted.
	actions, states []string
	types           map[string]typesv1.DataType
	table           *lookup.Table
	// loops has the results of Mapper.loopsOf.
	loops map[loopsKey][]string
}

func declaredIn(def *typesv1.Specification) *declared {
	if compiled, err := compile.Specification(def); err == nil { // the rules of a later release stay without programs
		def = compiled
	}
	d := &declared{Specification: def, types: map[string]typesv1.DataType{}, table: lookup.New(def), loops: map[loopsKey][]string{}}
	actions, states := map[string]bool{}, map[string]bool{}
	for _, t := range def.GetTransitions() {
		actions[t.GetAction()], states[t.GetFrom()], states[t.GetTo()] = true, true, true
	}
	d.actions, d.states = slices.Sorted(maps.Keys(actions)), slices.Sorted(maps.Keys(states))
	for _, f := range def.GetData() {
		d.types[f.GetName()] = f.GetType()
	}
	return d
}

// namesOf returns the names that a key of a step may have, and what they are.
func (d *declared) namesOf(key string) (names []string, what string) {
	if key == "action" {
		return d.actions, "action"
	}
	return d.states, "state"
}

// has reports whether a key of a step may have a name. d may be nil.
func (d *declared) has(key, name string) bool {
	if d == nil {
		return false
	}
	names, _ := d.namesOf(key)
	_, found := slices.BinarySearch(names, name)
	return found
}

// Declare has the values of the steps of a specification read by its types from now on. It returns a sentence for each name in
// the mapping that does not fit the specification.
func (p *Mapper) Declare(name string, def *typesv1.Specification) (misfits []string) {
	d := declaredIn(def)
	p.declared[name] = d
	var steps []*Step
	for _, s := range p.m.allSteps() {
		if s.Spec == name {
			p.declare(s, d.types)
			steps, misfits = append(steps, s), append(misfits, d.unknownNames(s)...)
		}
	}
	if len(steps) == 0 { // the rows of an outbox are steps already
		return nil
	}
	for _, f := range p.m.Facts {
		if f.Spec == name && f.Kind == Opening {
			misfits = append(misfits, d.unknown(f.Place.String()+": opening", "action", f.Action, false)...)
		}
	}
	if len(p.m.Specs()) == 1 { // else a deletion may be meant for another one
		at := p.m.onDeleteAt.String() + ": on_delete"
		misfits = slices.Concat(misfits, d.unknown(at, "action", p.m.OnDelete.Action, false), d.unknown(at, "state", p.m.OnDelete.State, false))
	}
	return append(misfits, d.unknownFields(steps)...)
}

// unknownNames checks the constants that a step has for its action and its states, and those that its conditions compare them with.
func (d *declared) unknownNames(s *Step) (misfits []string) {
	if s.onDelete != nil {
		at := s.onDeleteAt.String() + ": on_delete"
		misfits = slices.Concat(d.unknown(at, "action", s.onDelete.Action, false), d.unknown(at, "state", s.onDelete.State, false))
	}
	misfits = append(misfits, d.unknown(s.Place.String()+": undo", "action", s.undo, false)...)
	misfits = append(misfits, d.unknown(s.Place.String()+": at_commit", "action", s.atCommit, false)...)
	for _, x := range []*expression{s.action, s.state, s.from} {
		if x == nil {
			continue
		}
		// The action of a beginning need not be one of the specification, and neither need a name that a condition leaves out.
		mayBegin := x == s.action && s.begins != nil
		for _, name := range x.Results() {
			if x != s.action && name == NoState && strings.Contains(x.String(), "== null") {
				continue
			}
			misfits = append(misfits, d.unknown(x.place.String()+": "+x.key, x.key, name, mayBegin)...)
		}
		for _, condition := range []*expression{s.when, s.begins} {
			if condition == nil {
				continue
			}
			for _, c := range condition.ComparisonsWith(x.Expr) {
				mayLack := c.Excludes || mayBegin && slices.Contains(s.begins.ComparisonsWith(x.Expr), c)
				misfits = append(misfits, d.unknown(condition.place.String()+": "+condition.key, x.key, c.Text, mayLack)...)
			}
		}
	}
	return misfits
}

// unknown returns a sentence if the specification lacks a name. If it may lack it, only a name that looks misspelled gets one.
func (d *declared) unknown(at, key, name string, mayLack bool) []string {
	names, what := d.namesOf(key)
	if name == "" || name == spec.Initialisation || name == spec.Internal || len(names) == 0 || d.has(key, name) {
		return nil
	}
	near := nearest(name, names)
	if near == "" && (mayLack || what == "state" && !lookup.Judges(d.Specification)) { // a learned model has states of its own
		return nil
	}
	hint := fmt.Sprintf("did you mean %q?", near)
	if near == "" {
		hint = "it has " + wording.List(names, "and")
	}
	return []string{fmt.Sprintf("%s: the specification %s has no %s %q (%s)", at, d.GetName(), what, name, hint)}
}

// nearest is wording.Suggest, for which capital letters make no difference.
func nearest(name string, names []string) string {
	if i := slices.IndexFunc(names, func(other string) bool { return strings.EqualFold(name, other) }); i >= 0 {
		return names[i]
	}
	return wording.Suggest(name, names)
}

// unknownFields finds the keys of data and meta that look like misspelled fields, and the fields that rules read in vain. Any other
// key is only stored, which may be meant.
func (d *declared) unknownFields(steps []*Step) (misfits []string) {
	given := map[string]bool{}
	for _, s := range steps {
		for _, list := range [][]*expression{s.data, s.meta} {
			lacking := slices.DeleteFunc(slices.Sorted(maps.Keys(d.types)), func(name string) bool {
				return slices.ContainsFunc(list, func(x *expression) bool { return x.name == name })
			})
			for _, x := range list {
				given[x.label()] = true
				if _, isDeclared := d.types[x.name]; isDeclared {
					continue
				}
				if near := nearest(x.name, lacking); near != "" {
					given[x.key+"."+near] = true
					misfits = append(misfits, fmt.Sprintf("%s: %s: the specification %s has no field %q (did you mean %q?)", x.place, x.key, d.GetName(), x.name, near))
				}
			}
		}
	}
	need := func(rule *typesv1.Rule, label string) {
		if !given[label] {
			given[label] = true
			misfits = append(misfits, fmt.Sprintf("%s: the rule %s of %s reads %s, which no step of the mapping has", steps[0].Place, rule.GetName(), d.GetName(), label))
		}
	}
	for _, rule := range d.GetRules() {
		needs := rules.NeedsOf(rule)
		for _, name := range needs.Fields {
			need(rule, "data."+name)
		}
		for _, name := range needs.Meta {
			need(rule, "meta."+name)
		}
		for _, name := range needs.Keys {
			if !given["meta."+name] {
				need(rule, "data."+name)
			}
		}
	}
	return misfits
}
