package rules

import (
	"iter"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spexio/spex/internal/spec"
)

// Data holds the fields of a step, or the metadata of an instance. Names and values alternate, sorted by name, in the encoding of
// packedStrings: {"amount": "60"} is "\x06amount\x0260". Unlike a map, it is one allocation, and the same on every replica.
type Data string

// DataOf encodes a map of fields as Data. The fields must be ones that spec.CheckData or spec.CheckMeta accepts.
func DataOf(fields map[string]string) Data {
	if len(fields) == 0 {
		return ""
	}
	type field struct{ name, text string }
	list := make([]field, 0, spec.MaxDataFields)
	for name, text := range fields {
		list = append(list, field{name, text})
	}
	slices.SortFunc(list, func(a, b field) int { return strings.Compare(a.name, b.name) })
	b := make([]byte, 0, 256)
	for _, f := range list {
		b = AppendField(b, f.name, f.text)
	}
	return Data(b)
}

// AppendField adds a field to the bytes of Data. Fields must be added in the order of their names.
func AppendField(b []byte, name, text string) []byte { return appendText(appendText(b, name), text) }

// Map decodes the fields into a new map from name to value. It returns nil if there are no fields.
func (d Data) Map() map[string]string {
	if d == "" {
		return nil
	}
	fields := map[string]string{}
	for name, text := range d.All() {
		fields[name] = text
	}
	return fields
}

// Normal returns d in its canonical form, with the fields sorted and each name once. Data from DataOf is returned as it is.
func (d Data) Normal() Data {
	last := ""
	for name := range d.All() {
		if name <= last {
			return DataOf(d.Map())
		}
		last = name
	}
	return d
}

// Len returns the number of fields.
func (d Data) Len() (n int) {
	for range d.All() {
		n++
	}
	return n
}

// All yields the names and values of the fields.
func (d Data) All() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for rest := packedStrings(d); rest != "" && yield(rest.next(), rest.next()); {
		}
	}
}

func (d Data) get(field string) (text string, ok bool) {
	for rest := packedStrings(d); rest != ""; {
		if name, text := rest.next(), rest.next(); name == field {
			return text, true
		}
	}
	return "", false
}

// packedStrings is a list of strings in one string. Each element follows its length, which is written as one character so that the list is
// valid UTF-8. An element must therefore be shorter than 55,296 bytes, where the surrogates begin.
type packedStrings string

// appendText appends s to b as an element of packedStrings.
func appendText(b []byte, s string) []byte { return append(utf8.AppendRune(b, rune(len(s))), s...) }

// next removes the first string from the list and returns it.
func (t *packedStrings) next() string {
	if s := *t; s != "" && s[0] < utf8.RuneSelf && int(s[0]) < len(s) {
		*t = s[1+s[0]:]
		return string(s[1 : 1+s[0]])
	}
	n, size := utf8.DecodeRuneInString(string(*t))
	end := min(size+int(n), len(*t))
	first := (*t)[size:end]
	*t = (*t)[end:]
	return string(first)
}

// Key decodes the stored key of a deadline or a total into its values, such as ["EUR"] for a rule with per: [currency].
func Key(key string) (values []string) {
	for rest := packedStrings(key); rest != ""; {
		values = append(values, rest.next())
	}
	return values
}
