package httpapi

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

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

// examples show how these are written.
var examples = map[string]string{
	"Timestamp": `write a time as a string in RFC 3339, with a T and a zone, such as "2026-03-14T09:05:00Z" or "2026-03-14T10:05:00.25+01:00"`,
	"Duration":  `write a duration as a string of seconds, such as "90s" or "0.5s"`,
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
