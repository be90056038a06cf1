package logcheck

import (
	"slices"
	"sync"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// names is what a specification says about the names in a log. It helps to read and to order events, and judges none.
type names struct {
	def     *typesv1.Specification
	table   *lookup.Table
	initial string
	// learned is set if steps are compared with a learned model, discovered if each action leads to the state of its name.
	learned, discovered bool
	// readsTimes is the result of that function.
	readsTimes bool
	beginnings lookup.Beginnings
	// pasts has the results of actionsBefore.
	pasts    sync.Map
	byAction map[string][]*typesv1.Transition
	// forks has a transition for each action that leads from one state to several.
	forks map[string]*typesv1.Transition
	// joined has the pairs of states between which there is a transition.
	joined map[[2]string]bool
	// ofEvent has the fields that rules read from steps.
	ofEvent map[string]bool
	// follows is the result of rules.Set.Follows.
	follows bool
}

func namesOf(def *typesv1.Specification) *names {
	n := &names{
		def: def, table: lookup.New(def), initial: def.GetInitialState(), learned: !lookup.Judges(def), discovered: true, readsTimes: readsTimes(def),
		byAction: map[string][]*typesv1.Transition{}, forks: map[string]*typesv1.Transition{}, joined: map[[2]string]bool{},
	}
	set := rules.New(def)
	n.beginnings = lookup.Beginnings{Table: n.table, Judges: !n.learned, Version: &version{Table: n.table, Set: set}}
	n.follows = set.Follows()
	_, n.ofEvent = fieldsOfRules(def)
	for _, t := range def.GetTransitions() {
		n.joined[[2]string{t.GetFrom(), t.GetTo()}] = true
		if t.GetAction() == spec.Internal {
			continue
		}
		n.byAction[t.GetAction()] = append(n.byAction[t.GetAction()], t)
		n.discovered = n.discovered && t.GetAction() == t.GetTo()
		if len(n.table.Targets(t.GetFrom(), t.GetAction())) > 1 {
			n.forks[t.GetAction()] = t
		}
	}
	return n
}

// kinds counts names that are only actions of a specification, only states, and both.
type kinds struct{ actions, states, both int }

func (n *names) count(all []string) (k kinds) {
	for _, name := range all {
		switch action, state := len(n.byAction[name]) > 0, n.table.HasState(name); {
		case action && state:
			k.both++
		case action:
			k.actions++
		case state:
			k.states++
		}
	}
	return k
}

// leadsElsewhere reports whether an action may lead to a state with another name than its own.
func (n *names) leadsElsewhere(action string) bool {
	return slices.ContainsFunc(n.byAction[action], func(t *typesv1.Transition) bool { return t.GetTo() != action })
}

// HasTimeouts reports whether a specification limits the stay in a state.
func HasTimeouts(def *typesv1.Specification) bool {
	return def.GetTransitionTimeout() != nil || len(def.GetTimeouts()) > 0
}

// HasDeadlines reports whether a specification has timeouts, or rules that expect a step.
func HasDeadlines(def *typesv1.Specification) bool {
	return HasTimeouts(def) || slices.ContainsFunc(def.GetRules(), func(r *typesv1.Rule) bool { return len(r.GetExpect()) > 0 })
}

// fieldsOfRules returns the fields that the rules of a compiled specification read from metadata, and from steps.
func fieldsOfRules(def *typesv1.Specification) (ofCase, ofEvent map[string]bool) {
	ofCase, ofEvent = map[string]bool{}, map[string]bool{}
	for _, r := range def.GetRules() {
		needs := rules.NeedsOf(r)
		for _, name := range needs.Meta {
			ofCase[name] = true
		}
		for _, name := range slices.Concat(needs.Fields, needs.Keys) {
			ofEvent[name] = true
		}
	}
	return ofCase, ofEvent
}

// Fields returns the fields of a compiled specification, and where its rules look for them.
func Fields(def *typesv1.Specification) (fields []eventlog.Field) {
	ofCase, ofEvent := fieldsOfRules(def)
	for _, f := range def.GetData() {
		name := f.GetName()
		fields = append(fields, eventlog.Field{
			Name: name, Type: f.GetType(), OfCase: ofCase[name], OfEvent: ofEvent[name] || !ofCase[name], Literals: literalsBeside(def, name),
		})
	}
	return fields
}

// literalsBeside returns the constants in the rules that read a field.
func literalsBeside(def *typesv1.Specification, field string) (literals []string) {
	for _, r := range def.GetRules() {
		needs := rules.NeedsOf(r)
		if !slices.Contains(needs.Fields, field) && !slices.Contains(needs.Meta, field) {
			continue
		}
		for _, in := range rules.Instructions(r.GetProgram()) {
			literals = append(literals, in.GetLiterals()...)
		}
	}
	return literals
}
