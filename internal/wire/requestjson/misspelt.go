package requestjson

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// unknownField finds the unknown field in an error of protojson.
var unknownField = regexp.MustCompile(`unknown field "([^"]*)"`)

// nestedValue finds the error of protojson about an object or a list in a map.
var nestedValue = regexp.MustCompile(`invalid value for string field value: [{\[]`)

// notWellKnown finds the error of protojson about a time or a duration that it cannot read.
var notWellKnown = regexp.MustCompile(`google\.protobuf\.(Timestamp|Duration)`)

// sinceEpoch finds its error about a number that looks like a time, where no number belongs.
var sinceEpoch = regexp.MustCompile(`unexpected token \d{10}`)

// TimeHint says how a time is written.
const TimeHint = `write a time as a string in RFC 3339, with a T and a zone, such as "2026-03-14T09:05:00Z" or "2026-03-14T10:05:00.25+01:00"`

// examples show how times and durations are written.
var examples = map[string]string{
	"Timestamp": TimeHint,
	"Duration":  `write a duration as a string of seconds, such as "90s" or "0.5s"`,
}

// Explain returns the text of an error of Unmarshal, with the names of the schema and a hint.
func Explain(err error, m proto.Message) string {
	return withHint(schemaName(err.Error()), m.ProtoReflect().Descriptor())
}

// withHint adds to an error about JSON how a value is written, or the field that the caller may have meant: answers have
// "state" where requests have "to_state" or "initial_state".
func withHint(text string, of protoreflect.MessageDescriptor) string {
	if nestedValue.MatchString(text) {
		return text + ": a value in data or meta is a string, a number, a boolean or null"
	}
	if m := notWellKnown.FindStringSubmatch(text); m != nil {
		return text + ": " + examples[m[1]]
	}
	if sinceEpoch.MatchString(text) {
		return text + ": " + examples["Timestamp"]
	}
	m := unknownField.FindStringSubmatch(text)
	if m == nil {
		return text
	}
	var near []string
	for _, name := range fieldsWithin(of, map[protoreflect.FullName]bool{}) {
		if strings.HasSuffix(name, "_"+m[1]) || strings.HasPrefix(name, m[1]+"_") || strings.EqualFold(strings.ReplaceAll(name, "_", ""), strings.ReplaceAll(m[1], "-", "")) {
			near = append(near, fmt.Sprintf("%q", name))
		}
	}
	if slices.Contains(near, fmt.Sprintf("%q", m[1])) {
		return text + ": that field belongs to another part of the request"
	}
	if len(near) == 0 {
		return text
	}
	if slices.Contains(near, `"to_state"`) { // the state of a response is never the one that a step came from
		near = slices.DeleteFunc(near, func(name string) bool { return name == `"from_state"` || name == `"earlier_state"` })
	}
	slices.Sort(near)
	return text + ": did you mean " + strings.Join(slices.Compact(near), " or ") + "?"
}

// fieldsWithin returns the names of the fields of a message, and of the messages in it.
func fieldsWithin(of protoreflect.MessageDescriptor, seen map[protoreflect.FullName]bool) (names []string) {
	if seen[of.FullName()] || of.IsMapEntry() || strings.HasPrefix(string(of.FullName()), "google.protobuf.") {
		return nil
	}
	seen[of.FullName()] = true
	for i := range of.Fields().Len() {
		f := of.Fields().Get(i)
		names = append(names, string(f.Name()))
		if f.Message() != nil {
			names = append(names, fieldsWithin(f.Message(), seen)...)
		}
	}
	return names
}

// badField finds the field in an error of protojson, which uses the camel-case name of the field.
var badField = regexp.MustCompile(`^(.*?invalid value for \w+ field )(\w+)`)

// schemaName replaces the name of a field in an error by its name in the schema.
func schemaName(text string) string {
	m := badField.FindStringSubmatch(text)
	if m == nil {
		return text
	}
	var name strings.Builder
	for _, r := range m[2] {
		if unicode.IsUpper(r) {
			name.WriteByte('_')
		}
		name.WriteRune(unicode.ToLower(r))
	}
	return m[1] + name.String() + text[len(m[0]):]
}
