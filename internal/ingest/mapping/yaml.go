package mapping

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
)

// parser reads the nodes of one file.
type parser struct {
	// hasItem is set within a step with each.
	hasItem bool
	file    string
	lines   []string
}

// tagged reports whether a node begins with "!". YAML takes that for a tag, and drops it without a trace if a space follows.
func (p parser) tagged(n *yaml.Node) bool {
	if n.Line < 1 || n.Line > len(p.lines) {
		return false
	}
	line := []rune(p.lines[n.Line-1])
	return n.Style&yaml.TaggedStyle != 0 || n.Column >= 1 && n.Column <= len(line) && line[n.Column-1] == '!'
}

func (p parser) place(n *yaml.Node) Place { return Place{p.file, n.Line} }

func (p parser) fail(n *yaml.Node, message, hint string) error {
	return &spec.ParseError{File: p.file, Line: n.Line, Column: n.Column, Message: message, Hint: hint}
}

var libraryPlace = regexp.MustCompile(`^yaml: (?:unmarshal errors:\s*)?(?:line (\d+): )?`)

// library converts an error of the YAML library, which has its line only in its text.
func (p parser) library(n *yaml.Node, err error, hint string) error {
	message, at := err.Error(), &yaml.Node{Line: n.Line}
	if m := libraryPlace.FindStringSubmatch(message); m != nil {
		message, _, _ = strings.Cut(message[len(m[0]):], "\n")
		if line, err := strconv.Atoi(m[1]); err == nil {
			at.Line = line
		}
	}
	return p.fail(at, message, hint)
}

// target follows an alias.
func target(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// otherWords has the keys that people know from elsewhere, and that no spelling leads from.
var otherWords = map[string]string{
	"rules": "steps", "if": "when", "where": "when", "filter": "when", "status": "state", "to": "state", "to_state": "state",
	"from_state": "from", "timestamp": "time", "event_time": "time", "case": "id", "key": "id", "activity": "action", "path": "file",
	"zone": "time_zone", "tz": "time_zone", "decimal": "decimal_mark", "locale": "decimal_mark", "for_each": "each", "foreach": "each",
}

// entries visits the keys and values of a map. It refuses a key that is there twice or, unless known is nil, not known.
func (p parser) entries(what string, n *yaml.Node, known []string, visit func(key, value *yaml.Node) error) error {
	if n = target(n); n.Kind != yaml.MappingNode {
		return p.fail(n, what+" must have keys and values", "write key: value")
	}
	seen := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key := target(pair[0])
		if line, twice := seen[key.Value]; twice {
			return p.fail(key, fmt.Sprintf("%s has the key %q twice", what, key.Value), fmt.Sprintf("the first is in line %d", line))
		}
		seen[key.Value] = key.Line
		if known != nil && !slices.Contains(known, key.Value) {
			hint := wording.DidYouMean(key.Value, known)
			if other := otherWords[key.Value]; slices.Contains(known, other) {
				hint = fmt.Sprintf("did you mean %q?", other)
			} else if hint == "" {
				hint = "its keys are " + strings.Join(known, ", ")
			}
			return p.fail(key, fmt.Sprintf("%s has no key %q", what, key.Value), hint)
		}
		if err := visit(key, pair[1]); err != nil {
			return err
		}
	}
	return nil
}

func (p parser) text(what string, n *yaml.Node) (string, error) {
	switch t := target(n); {
	case t.Kind != yaml.ScalarNode:
		return "", p.fail(n, what+" must be one value", "")
	case t.Tag == "!!null" || strings.TrimSpace(t.Value) == "":
		return "", p.fail(n, what+" is empty", "give it a value, or leave the key out")
	default:
		return t.Value, nil
	}
}

// name reads a text that one of the checks of package spec must accept.
func (p parser) name(what string, n *yaml.Node, check func(field, v string) error) (string, error) {
	v, err := p.text(what, n)
	if err != nil {
		return "", err
	}
	if wrong, ok := errors.AsType[*spec.FieldError](check(what, v)); ok {
		return "", p.fail(n, what+" "+wrong.Problem, wrong.Hint)
	}
	return v, nil
}

func (p parser) oneOf(what string, n *yaml.Node, words ...string) (string, error) {
	v, err := p.text(what, n)
	if err == nil && !slices.Contains(words, v) {
		err = p.fail(n, fmt.Sprintf("%s cannot be %q", what, v), wording.Instead(v, words))
	}
	return v, err
}

// decode fills the struct that into points to. The library could refuse unknown keys, but would suggest none.
func (p parser) decode(what string, n *yaml.Node, into any) error {
	if err := p.checkShape(what, n, reflect.TypeOf(into)); err != nil {
		return err
	}
	if err := n.Decode(into); err != nil {
		return p.library(n, err, "")
	}
	return nil
}

// checkShape compares a node with the type that it is to be decoded into.
func (p parser) checkShape(what string, n *yaml.Node, t reflect.Type) error {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	_, decodesItself := reflect.New(t).Interface().(yaml.Unmarshaler)
	switch n = target(n); {
	case decodesItself || n.Tag == "!!null":
	case t.Kind() == reflect.Struct:
		keys, types := keysOf(t)
		return p.entries(what, n, keys, func(key, value *yaml.Node) error {
			return p.checkShape(key.Value, value, types[slices.Index(keys, key.Value)])
		})
	case t.Kind() == reflect.Slice && n.Kind != yaml.SequenceNode:
		return p.fail(n, what+" must be a list", "put it in brackets")
	case t.Kind() == reflect.Slice:
		for _, element := range n.Content {
			if err := p.checkShape("an element of "+what, element, t.Elem()); err != nil {
				return err
			}
		}
	case t.Kind() == reflect.Bool && n.Decode(new(bool)) != nil:
		return p.fail(n, what+" must be true or false", "")
	case t.Kind() == reflect.Int && n.Decode(new(int)) != nil:
		return p.fail(n, what+" must be a whole number", "write it without a unit")
	}
	return nil
}

// keysOf returns the fields of a struct that have a yaml tag.
func keysOf(t reflect.Type) (keys []string, types []reflect.Type) {
	for _, f := range reflect.VisibleFields(t) {
		if key, _, _ := strings.Cut(f.Tag.Get("yaml"), ","); key != "" && key != "-" {
			keys, types = append(keys, key), append(types, f.Type)
		}
	}
	return keys, types
}
