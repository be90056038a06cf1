package spec

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/spexio/spex/internal/text/wording"
)

// maxMerged bounds the maps that are merged into one, directly or through others.
const maxMerged = 32

const (
	finalHint     = "remove it: a state is final if no transition leaves it"
	conditionHint = "conditions go under rules: see docs/rules.md#conditions-require"
)

// absentFields has hints for fields that people expect, and that do not exist.
var absentFields = map[string]string{
	"across":          `a rule sees one instance: see docs/recipes.md#unique-across-instances`,
	"final":           finalHint,
	"final_state":     finalHint,
	"final_states":    finalHint,
	"terminal_states": finalHint,
	"end_states":      finalHint,
	"states":          "remove it: the states are those that the transitions name",
	"meta":            "declare the fields of metadata under data too",
	"guard":           conditionHint,
}

type entryReader func(name string, key, value *yaml.Node) error

// fields calls read for every field of a map after checking that the field is known and not repeated. At the root it skips
// fields that begin with x-, which are a place for anchors.
func (p *parser) fields(what string, n *yaml.Node, known []string, read entryReader) error {
	if target(n).Kind != yaml.MappingNode {
		return p.fail(n, what+" must be a map with the fields "+strings.Join(known, ", "), "")
	}
	return p.entries(n, func(name string, key, value *yaml.Node) error {
		if slices.Contains(known, name) {
			return read(name, key, value)
		}
		if n == p.root && strings.HasPrefix(name, "x-") {
			return nil
		}
		hint := "known fields: " + strings.Join(known, ", ")
		if near := wording.Suggest(name, known); near != "" {
			hint = "did you mean " + near + "?"
		} else if strings.Contains(name, ")") { // the rest of a call
			hint = "within braces, YAML ends a value at a comma: put the expression in single quotes"
		} else if n == p.root && value.Anchor != "" {
			hint = "begin its name with x- if it only holds an anchor"
		}
		return p.fail(key, fmt.Sprintf("%s has no field %s", what, quote(name)), cmp.Or(absentFields[name], hint))
	})
}

// entries calls read once for each key of a map and of the maps that it merges with <<. As YAML defines it, a map's own value
// comes before a merged one, and that of an earlier merged map before that of a later one.
func (p *parser) entries(n *yaml.Node, read entryReader) error {
	done := map[string]bool{}
	for todo, count := []*yaml.Node{n}, 0; len(todo) > 0; {
		merged, err := p.ownEntries(todo[0], func(name string, key, value *yaml.Node) error {
			if done[name] {
				return nil
			}
			done[name] = true
			return read(name, key, value)
		})
		if err != nil {
			return err
		}
		if count += len(merged); count > maxMerged {
			return p.fail(n, fmt.Sprintf("this map merges itself, or more than %d maps", maxMerged), "write its fields out")
		}
		todo = append(merged, todo[1:]...)
	}
	return nil
}

// ownEntries calls read for the entries that are written in a map, and returns what the map merges.
func (p *parser) ownEntries(n *yaml.Node, read entryReader) (merged []*yaml.Node, err error) {
	m, lines := target(n), map[string]int{}
	if m.Kind != yaml.MappingNode {
		return nil, p.fail(n, "<< can only merge maps", "write <<: *anchor, with the anchor of a map")
	}
	for i := 0; i+1 < len(m.Content) && len(merged) <= maxMerged; i += 2 {
		key, value := m.Content[i], m.Content[i+1]
		if key.ShortTag() == "!!merge" {
			if list := target(value); list.Kind == yaml.SequenceNode && len(list.Content) > 0 {
				merged = append(merged, list.Content...)
			} else {
				merged = append(merged, value)
			}
			continue
		}
		name, err := p.text("the name of a field", key)
		if err != nil {
			return nil, err
		}
		if line := lines[name]; line > 0 {
			return nil, p.fail(key, fmt.Sprintf("field %s is given twice, first in line %d", name, line), "remove one of them")
		}
		lines[name] = key.Line
		if err := read(name, key, value); err != nil {
			return nil, err
		}
	}
	return merged, nil
}
