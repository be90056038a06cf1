package spec

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"unicode/utf16"

	"go.yaml.in/yaml/v3"
	"pgregory.net/rapid"
)

// treeSize has the counts of a presizer, taken from the library's tree. pairs are maps like that in [a: b],
// which a presizer counts once, as an element.
type treeSize struct {
	entries, pairs, longest int
	// values has the scalars with their places.
	values string
}

func (s *treeSize) add(n *yaml.Node) {
	switch n.Kind {
	case yaml.ScalarNode:
		s.longest = max(s.longest, len(n.Value))
		if n.Value != "" {
			s.values += fmt.Sprintln(n.Line, n.Column, n.Value)
		}
	case yaml.SequenceNode:
		s.entries += len(n.Content)
	case yaml.MappingNode:
		s.entries += len(n.Content) / 2
	}
	for _, child := range n.Content {
		if n.Kind == yaml.SequenceNode && n.Style&yaml.FlowStyle != 0 && child.Kind == yaml.MappingNode && len(child.Content) == 2 {
			s.pairs++
		}
		s.add(child)
	}
}

func measureTree(data []byte) (size treeSize, wellFormed bool) {
	for d := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var doc yaml.Node
		if err := d.Decode(&doc); err != nil {
			return size, errors.Is(err, io.EOF)
		}
		size.add(&doc)
	}
}

var emptyLastKey = regexp.MustCompile(`\?([\s\x{85}\x{2028}\x{2029}]|#.*)*\]`)

// meetsLibraryBug reports whether the library may misread a text: it swallows the bracket in [?], and drops the
// first character of lines while its buffer happens to begin with a byte order mark.
func meetsLibraryBug(data []byte) bool {
	within := func(mark string) bool { return bytes.LastIndex(data, []byte(mark)) > 0 }
	return within("\ufeff") || within("\xff\xfe") || within("\xfe\xff") || emptyLastKey.Match(narrow(data))
}

// agreesWithLibrary fails if a presizer counts too much, and so could refuse a good document, or too little, or
// removes more than comments.
func agreesWithLibrary(t rapid.TB, data []byte) {
	z := newPresizer(data)
	z.longComment = 0
	refused := z.check("s.yaml")
	want, wellFormed := measureTree(data)
	if !wellFormed || meetsLibraryBug(data) {
		return
	}
	if z.longest > want.longest || z.entries > want.entries || refused == nil && z.entries < want.entries-want.pairs {
		t.Fatalf("%q: %d entries and a scalar of %d bytes, the library has %+v", data, z.entries, z.longest, want)
	}
	if got, wellFormed := measureTree(z.withoutComments(data)); got != want || !wellFormed {
		t.Fatalf("%q has %+v, and without comments %+v", data, want, got)
	}
}

func TestLongCommentsDoNotReachTheLibrary(t *testing.T) {
	const lines = smallDocument / 2
	data := []byte("on_error:\n  coverage_gap: accept\n" + strings.Repeat("#\n #\n", lines/2) + "name: []")
	var err error
	allocations := testing.AllocsPerRun(1, func() { _, err = Parse("s", data) })
	if err == nil || !strings.HasPrefix(err.Error(), fmt.Sprintf("s:%d:7: name", lines+3)) || allocations > 1000 {
		t.Errorf("%v after %.0f allocations", err, allocations)
	}
}

func utf16Of(text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		out = binary.LittleEndian.AppendUint16(out, unit)
	}
	return string(out)
}

func FuzzPresizer(f *testing.F) {
	for _, text := range []string{
		"%YAML 1.1\n---\na: it's, [x\nb:\n- [c, 'd, ''e', \"f\\\", \\u00e9\",] # [g, h\n- {i: j}\n...\n",
		"a: b\n  - c\n  \"d\ne: [f#g, h:i]\r\n? j\r\n: - k\u2028  - l",
		"- a: >-\n    - [b, 'c\n\n    d: e\n  f: |1 # g\n    h\n   - i\n- &x !!str j: *x\n  k: [*x,*x]",
		`{"a":[{"b":"c, d","e":1}]}`,
	} {
		if err := yaml.Unmarshal([]byte(text), new(yaml.Node)); err != nil {
			f.Fatalf("%q: %v", text, err)
		}
		f.Add([]byte(text))
		f.Add([]byte(utf16Of(text)))
	}
	f.Fuzz(func(t *testing.T, data []byte) { agreesWithLibrary(t, data) })
}

func TestPresizerAgreesWithTheLibrary(t *testing.T) {
	pieces := strings.Split("a~é~a: ~- ~? ~: ~\n~\n ~\n  ~\r\n~ ~\t~[~]~{~}~[a, b]~,~'~\"~\\~#~ #~|~>-~|2~&x ~*x~!t ~---~:~-", "~")
	rapid.Check(t, func(t *rapid.T) {
		for range 20 { // most are not well-formed
			agreesWithLibrary(t, []byte(strings.Join(rapid.SliceOfN(rapid.SampledFrom(pieces), 3, 20).Draw(t, "text"), "")))
		}
	})
}

// oversized returns documents of about this size, with the beginning of their errors.
func oversized(size int) map[string][2]string {
	fill := func(text string) string { return strings.Repeat(text, size/len(text)) }
	const many = " has too many elements, the limit is 10000"
	return map[string][2]string{
		"block":    {"transitions:\n" + fill("- {from: a, action: b, to: c}\n"), "s:10002:1: transitions" + many},
		"JSON":     {`{"transitions":[` + fill(`["a","b","c"],`) + "]}", "s:1:140017: transitions" + many},
		"UTF-16":   {utf16Of("prunable_states:\n" + fill(" - a\n")[:size/2]), "s:10002:2: prunable_states" + many},
		"parts":    {"parts:\n" + fill("- transitions: ["+strings.Repeat("[a,b,c],", 1000)+"]\n"), "s:40:"},
		"fields":   {fill("a:\n"), "s:155769:2: the document has more elements"},
		"name":     {"name: " + fill("a"), "s:1:7: this value is too long"},
		"quote":    {"name: 'a\n" + fill("- b\n"), "s:1:7: this value is too long"},
		"text":     {"name: |\n" + fill(" b\n"), "s:1:7: this value is too long"},
		"comments": {fill("# a\n") + "transitions:\n" + strings.Repeat("- a\n", MaxTransitions+1), "s:"},
	}
}

func TestOversizedDocumentsGetNoTree(t *testing.T) {
	for name, c := range oversized(2 * smallDocument) {
		var err error
		allocations := testing.AllocsPerRun(1, func() { _, err = Parse("s", []byte(c[0])) })
		if err == nil || !strings.HasPrefix(err.Error(), c[1]) || allocations > 100 {
			t.Errorf("%s: %v after %.0f allocations, want %s", name, err, allocations, c[1])
		}
	}
}

// Every list is at its limit, and the names and comments are full of what looks like more elements.
func TestTheLargestSpecificationIsRead(t *testing.T) {
	var transitions, states strings.Builder
	for i := range MaxTransitions {
		fmt.Fprintf(&transitions, "  - {from: s%d, action: '[a,b,c]', to: s%d,} # - [d, e]\n", i, i+1)
		fmt.Fprintf(&states, "- s%d\n", i)
	}
	text := fmt.Sprintf("name: \"%s\"\ntransitions:\n%sprunable_states:\n%sparts:\n- name: p\n  transitions:\n%[2]s",
		strings.Repeat(`\u0041`, MaxSpecNameBytes), transitions.String(), states.String())
	if _, err := Parse("s", []byte(text)); err != nil {
		t.Error(err)
	}
}

func BenchmarkOversized(b *testing.B) {
	for name, c := range oversized(MaxDocumentBytes - 1<<20) {
		data := []byte(c[0])
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := Parse("s", data); err == nil {
					b.Fatal("it is accepted")
				}
			}
		})
	}
}
