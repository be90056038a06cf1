package spec

import (
	"cmp"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"
)

// system is a list of transitions as it is written.
type system struct {
	transitions []written
	stays       []Stay
	// stayNodes has the element of the list for each stay.
	stayNodes []*yaml.Node
}

// isStay reports whether an element of a list of transitions has the field in.
func (p *parser) isStay(n *yaml.Node) (found bool) {
	if target(n).Kind == yaml.MappingNode {
		_ = p.entries(n, func(name string, _, _ *yaml.Node) error { // its reader reports a faulty map
			found = found || name == "in"
			return nil
		})
	}
	return found
}

func (p *parser) stay(n *yaml.Node) (s Stay, err error) {
	err = p.fields("a transition", n, transitionKeys, func(name string, key, value *yaml.Node) (err error) {
		switch v := target(value); {
		case name == "action":
			s.Actions, err = p.names(name, value, CheckAction)
		case name == "description":
			_, err = p.checked(name, value, checkLongText)
		case name != "in":
			err = p.fail(key, "a transition with in keeps the state, so it has no "+name, "write either from and to, or in")
		case v.Kind != yaml.ScalarNode || v.Value != everyState:
			s.States, err = p.names(name, value, CheckState)
		}
		return err
	})
	return s, err
}

// resolve returns all transitions of a system. initial may be empty.
func (p *parser) resolve(initial string, sys system) ([]Transition, error) {
	covered, _ := coverOf(sys.stays)
	moves, err := p.expand(initial, sys.transitions, covered)
	if err != nil {
		return nil, err
	}
	if len(moves) > 0 {
		initial = cmp.Or(initial, moves[0].From)
	}
	all, wrong := withStays(initial, moves, sys.stays)
	if wrong != nil {
		return nil, p.failField(sys.stayNodes[wrong.index], wrong.FieldError)
	}
	if len(sys.stays) > 0 {
		r := newRoutes(initial, toTransitions(all), sys.stays)
		if i := slices.IndexFunc(sys.transitions, func(t written) bool { return !t.wild && r.stays(t.From, t.Action) }); i >= 0 {
			t := sys.transitions[i]
			return nil, p.fail(t.node, fmt.Sprintf("the transition %s is given twice, also by a line with in", t.Transition), "remove this one, or list other states there")
		}
	}
	return all, nil
}
