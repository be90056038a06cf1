package spec

import (
	"errors"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// noTimeout is the timeout of a state in which an instance may stay forever.
	noTimeout = "none"

	timeoutHint  = "write for example 30s, 15m, 2d or none"
	typeHint     = "use text, number, time, duration or bool"
	negationHint = "YAML takes a leading ! for a tag: put the expression in single quotes"
)

var (
	ruleFields  = []string{"name", "description", "action", "per", "for_every", "when", "require", "expect", "within"}
	typeChoices = []choice[typesv1.DataType]{
		{"text", typesv1.DataType_DATA_TYPE_TEXT},
		{"number", typesv1.DataType_DATA_TYPE_NUMBER},
		{"time", typesv1.DataType_DATA_TYPE_TIME},
		{"duration", typesv1.DataType_DATA_TYPE_DURATION},
		{"bool", typesv1.DataType_DATA_TYPE_BOOL},
	}
)

func (p *parser) dataTypes(n *yaml.Node) (map[string]typesv1.DataType, error) {
	if target(n).Kind != yaml.MappingNode {
		return nil, p.fail(n, "data must be a map from fields to types", "write for example data: {amount: number}")
	}
	types := map[string]typesv1.DataType{}
	return types, p.entries(n, func(name string, key, value *yaml.Node) (err error) {
		if err := checkText("data field", name, MaxNameBytes); err != nil {
			return p.failField(key, err)
		}
		types[name], err = oneOf(p, "data."+name, value, typeChoices)
		return err
	})
}

func (p *parser) timeouts(n *yaml.Node) (map[string]time.Duration, error) {
	if target(n).Kind != yaml.MappingNode {
		return nil, p.fail(n, "timeouts must be a map from states to durations", "write for example timeouts: {active: 15m, queued: none}")
	}
	limits := map[string]time.Duration{}
	return limits, p.entries(n, func(state string, key, value *yaml.Node) (err error) {
		if err := CheckState("timeouts state", state); err != nil {
			return p.failField(key, err)
		}
		if limits[state] = 0; target(value).Value != noTimeout {
			limits[state], err = p.duration("timeouts."+state, value)
		}
		if e, ok := errors.AsType[*ParseError](err); ok {
			e.Hint = timeoutHint
		}
		return err
	})
}

// rules reads the rules as they are written; Validate checks them.
func (p *parser) rules(n *yaml.Node) ([]Rule, error) {
	items, err := p.list("rules", n, MaxRules, "write rules as - {name: once, action: pay, require: count.pay == 0}")
	if err != nil {
		return nil, err
	}
	out := make([]Rule, len(items))
	for i, item := range items {
		r := &out[i]
		err := p.fields("a rule", item, ruleFields, func(name string, _, value *yaml.Node) (err error) {
			switch name {
			case "name":
				r.Name, err = p.text(name, value)
			case "description":
				r.Description, err = p.text(name, value)
			case "action":
				r.Actions, err = p.names(name, value, checkLongText)
			case "per":
				r.Per, err = p.names(name, value, checkLongText)
			case "for_every":
				r.ForEvery, err = p.names(name, value, checkLongText)
			case "when":
				if r.When, err = p.expression(name, value); err == nil && strings.TrimSpace(r.When) == "" {
					err = p.fail(value, "when is empty", `write a condition such as state == "active", or remove it`)
				}
			case "require":
				r.Require, err = p.expression(name, value)
			case "expect":
				r.Expect, err = p.names(name, value, checkLongText)
			case "within":
				r.Within, err = p.expression(name, value)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// names reads one name, or a list of names.
func (p *parser) names(field string, n *yaml.Node, check func(field, v string) error) (names []string, err error) {
	items := []*yaml.Node{n}
	if target(n).Kind == yaml.SequenceNode {
		if items, err = p.list(field, n, MaxTransitions, ""); err != nil {
			return nil, err
		}
	}
	if len(items) == 0 {
		return nil, p.fail(n, field+" is an empty list", "give at least one name")
	}
	names = make([]string, len(items))
	for i, item := range items {
		if names[i], err = p.checked(field, item, check); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// expression reads the text of an expression. It looks at the source, since the tree has no trace of the tag in "! data.paid",
// which would mean its opposite.
func (p *parser) expression(field string, n *yaml.Node) (string, error) {
	v := target(n)
	if written := strings.TrimPrefix(p.sourceAt(v.Line, v.Column), "&"+v.Anchor); strings.HasPrefix(strings.TrimSpace(written), "!") {
		return "", p.fail(n, field+" begins with ! and has no quotes", negationHint)
	}
	return p.text(field, n)
}
