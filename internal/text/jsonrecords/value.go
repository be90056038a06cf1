package jsonrecords

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"
)

// MaxDepth is how deeply the objects and arrays of a record may be nested.
const MaxDepth = 64

// A Value is valid JSON text without space around it. The empty Value is one that is
// absent. The parts of a Value share its memory: clone a text that is kept for long.
type Value string

// Kind is the type of a Value.
type Kind uint8

// The kinds of values.
const (
	Absent Kind = iota
	Null
	Bool
	Number
	String
	Array
	Object
)

// String returns the kind for a sentence: "an array".
func (k Kind) String() string {
	return [...]string{"missing", "null", "a boolean", "a number", "a string", "an array", "an object"}[k]
}

// Parse checks that text is one JSON object in UTF-8, nested at most MaxDepth deep.
func Parse(text string) (Value, error) {
	text = strings.Trim(text, space)
	switch {
	case !utf8.ValidString(text):
		return "", errors.New("the record is not UTF-8")
	case tooDeep(text):
		return "", fmt.Errorf("the record is nested more than %d deep", MaxDepth)
	case !gjson.Valid(text):
		// The standard library is slower, but says what is wrong.
		return "", fmt.Errorf("the record is not JSON: %w", json.Unmarshal([]byte(text), new(json.RawMessage)))
	case text[0] != '{':
		return "", fmt.Errorf("the record is %s, not a JSON object", Value(text).Kind())
	}
	return Value(text), nil
}

func tooDeep(text string) bool {
	if strings.Count(text, "{")+strings.Count(text, "[") <= MaxDepth {
		return false
	}
	var n nesting
	for i := range len(text) {
		if n.take(text[i]); n.depth > MaxDepth {
			return true
		}
	}
	return false
}

// Kind returns the type of v.
func (v Value) Kind() Kind {
	if v == "" {
		return Absent
	}
	switch v[0] {
	case 'n':
		return Null
	case 't', 'f':
		return Bool
	case '"':
		return String
	case '[':
		return Array
	case '{':
		return Object
	}
	return Number
}

// Text returns a string without its quotes and escapes, nothing for null, and any other
// value as it is written. So numbers stay exact.
func (v Value) Text() string {
	switch kind := v.Kind(); {
	case kind == Null:
		return ""
	case kind != String:
		return string(v)
	case strings.IndexByte(string(v), '\\') < 0:
		return string(v[1 : len(v)-1])
	}
	return gjson.Parse(string(v)).Str
}

// A Path leads through nested objects.
type Path struct{ keys []string }

// PathOf returns the path of the keys, which may contain any character.
func PathOf(keys ...string) Path { return Path{slices.Clone(keys)} }

// String returns the keys with dots between them.
func (p Path) String() string { return strings.Join(p.keys, ".") }

// Get returns the value at the path, which may be absent. An object that may have equal keys must be Resolved first.
func (v Value) Get(p Path) Value {
	text := string(v)
	for _, key := range p.keys {
		if text = fromMember(text, key); text == "" {
			return ""
		}
	}
	return Value(text[:sizeOfValue(text)])
}

// All yields the keys and values of an object, or the elements of an array with empty keys.
func (v Value) All() iter.Seq2[string, Value] {
	return func(yield func(string, Value) bool) {
		if kind := v.Kind(); kind == Object || kind == Array {
			gjson.Parse(string(v)).ForEach(func(key, value gjson.Result) bool { return yield(key.Str, Value(value.Raw)) })
		}
	}
}

// Leaves yields everything in an object that is no object itself, with its dotted path:
// "order.id". An array is one leaf. The path is valid until the next leaf.
func (v Value) Leaves() iter.Seq2[[]byte, Value] {
	return func(yield func([]byte, Value) bool) { v.leaves(make([]byte, 0, 64), yield) }
}

func (v Value) leaves(prefix []byte, yield func([]byte, Value) bool) bool {
	for key, value := range v.All() {
		path := append(prefix, key...)
		if value.Kind() == Object {
			if !value.leaves(append(path, '.'), yield) {
				return false
			}
		} else if !yield(path, value) {
			return false
		}
	}
	return true
}
