package amend

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/spec"
)

// additions reads "FROM ACTION TO" separated by semicolons. A plus joins the states of parts.
func additions(text string) (list []Addition) {
	for one := range strings.SplitSeq(text, ";") {
		words := strings.Fields(one)
		list = append(list, Addition{spec.Transition{From: strings.ReplaceAll(words[0], "+", ", "), Action: words[1], To: strings.ReplaceAll(words[2], "+", ", ")}, "why"})
	}
	return list
}

// layouts has documents with what "b back a; b end c" adds between « and ».
var layouts = map[string]string{
	"lists": `# About äll.
name: s   # its name
transitions:
  # first
  - [a, go, b]   # 12 times«
  # why
  - [b, back, a]
  - [b, end, c]»
  # - [a, rare, b]

# The rules.
rules: []
`,
	"maps without indentation or a last break": "name: s\ntransitions:\n-   {action: go, from: a, to: b}«\n# why\n-   {action: back, from: b, to: a}\n-   {action: end, from: b, to: c}»",
	"tall maps": `---
transitions:
    - from: a
      # in between

      action: go
      to: b«
    # why
    - from: b
      action: back
      to: a
    - from: b
      action: end
      to: c»
name: s
---
`,
	"a lone dash":          "name: s\ntransitions: &all\n  -\n    - a\n    - go\n    - b«\n  # why\n  - [b, back, a]\n  - [b, end, c]»\n...\n",
	"a broken element":     "name: s\ntransitions:\n  - [a, go,\n     b\n  ]«\n  # why\n  - [b, back, a]\n  - [b, end, c]»\n",
	"one line":             "name: s\ntransitions: [[a, 'it''s ]', b], [a, o'clock#1, b], [a, \"ä\\\"]\", b]«,\n  # why\n  [b, back, a],\n  [b, end, c]»] # all\n",
	"brackets":             "name: s\ntransitions: [\n    [a, go, b]«,»  # don't ]«\n    # why\n    [b, back, a],\n    [b, end, c]»\n]\n",
	"a comma at the end":   "name: s\ntransitions: [\n  {from: a, action: go, to: b},«\n  # why\n  {from: b, action: back, to: a},\n  {from: b, action: end, to: c},»\n]\n",
	"an empty list":        "name: s\nmodel: learned\ninitial_state: b\ntransitions: [«\n  # why\n  [b, back, a],\n  [b, end, c]»]\n",
	"all in braces":        "{description: größer, name: s, transitions: [[a, go, b]«,\n" + strings.Repeat(" ", 33) + "# why\n" + strings.Repeat(" ", 33) + "[b, back, a],\n" + strings.Repeat(" ", 33) + "[b, end, c]»]}",
	"JSON":                 "{\n  \"name\": \"s\",\n  \"transitions\": [\n    [\"a\",\"go\",\"b\"]«,\n    [\"b\", \"back\", \"a\"],\n    [\"b\", \"end\", \"c\"]»\n  ]\n}\n",
	"after a line with in": "name: s\ntransitions:\n  - [a, go, b]\n  - {action: note, in: [a]}«\n  # why\n  - [b, back, a]\n  - [b, end, c]»\n",
	"one part":             "name: s\nparts:\n  - transitions:\n      - [a, go, b]«\n      # why\n      - [b, back, a]\n      - [b, end, c]»\n    name: p\n",
}

func TestOnlyTheNewLinesChange(t *testing.T) {
	encodings := []encoding.Encoding{encoding.Nop, unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), unicode.UTF16(unicode.BigEndian, unicode.UseBOM)}
	for name, marked := range layouts {
		for _, newline := range []string{"\n", "\r\n"} {
			var before, after string
			for i, piece := range strings.Split(strings.NewReplacer("»", "«", "\n", newline).Replace(marked), "«") {
				if after += piece; i%2 == 0 {
					before += piece
				}
			}
			if !strings.Contains(before, newline) && newline != "\n" {
				continue
			}
			for _, e := range encodings {
				data, _ := e.NewEncoder().Bytes([]byte(before))
				want, _ := e.NewEncoder().String(after)
				if res, err := Add("s", data, additions("b back a; b end c"), false); err != nil || string(res.Document) != want {
					t.Fatalf("%s in %v: %v %v\ngot  %q\nwant %q", name, e, err, res.Omitted, res.Document, want)
				}
			}
		}
	}
}

func TestTheResultMeansNoMoreThanItSays(t *testing.T) {
	const (
		plain = "name: s\ntransitions:\n  - [a, go, b]\n"
		noted = plain + "  - {action: note, in: any}\n  - {action: tag, in: [a]}\n"
		star  = plain + "  - ['*', stop, z]\n"
		parts = "name: s\nparts:\n  - name: p\n    transitions:\n      - [a, go, b]\n  - name: q\n    transitions: [[x, go, y], [y, turn, x]]\n"
	)
	for _, c := range []struct {
		document, add string
		widen         bool
		// lines are in the new document; each of why is in the reason of one omission.
		lines, implied, why string
	}{
		{document: plain, add: "c on d; b on c; e on a", lines: "[c, on, d];[b, on, c]", why: `leads to the state "e"`},
		{document: plain, add: "a wait a; b look b", lines: "[a, wait, a];{action: look, in: [b]}"},
		{document: plain, add: "a __initialisation__ b", why: "would not be valid"},
		{document: noted, add: "b on c; b tag b", lines: "[b, on, c];{action: tag, in: [b]}", implied: "c --[note]-> c"},
		{document: noted, add: "b note a", widen: true, why: "would take b --[note]-> b away"},
		{document: noted, add: "a tag b; b on a", lines: "[b, on, a]", why: "would not be valid"},
		{document: star, add: "b on a; a skip b", lines: "[a, skip, b]", why: "would also allow b --[stop]-> z"},
		{document: star, add: "b on a; b stop z", lines: "[b, on, a]"},
		{document: star, add: "b on a", widen: true, lines: "[b, on, a]", implied: "b --[stop]-> z"},
		{document: star + "  - [b, on, c]\n", add: "a stop b", widen: true, why: "would take a --[stop]-> z away"},
		{document: parts, add: "b+x go b+y", lines: "{action: go, in: [b]}"},
		{document: parts, add: "b+y undo a+y", why: `in the part "p" would also allow`},
		{document: parts, add: "b+y undo a+x", lines: "[b, undo, a];[y, undo, x]"},
		{document: parts, add: "a+x skip b+x", widen: true, lines: "[a, skip, b]"},
		{document: parts, add: "b+y redo c+y", widen: true, lines: "[b, redo, c]", implied: "c, y --[turn]-> c, x;b, x --[redo]-> c, x"},
		{document: parts, add: "a+x look a+x; a go b", lines: "{action: look, in: [a]};{action: look, in: [x]}", why: "each of the 2 parts"},
		{document: "name: s\nmodel: learned\ninitial_state: a\n", add: "a go b", why: "is missing"},
	} {
		res, err := Add("s", []byte(c.document), additions(c.add), c.widen)
		if err != nil {
			t.Fatal(err)
		}
		split := func(s string) []string { return strings.FieldsFunc(s, func(r rune) bool { return r == ';' }) }
		lacks := func(text, wanted string) bool {
			return slices.ContainsFunc(split(wanted), func(s string) bool { return !strings.Contains(text, s) })
		}
		if lacks(string(res.Document), c.lines) || c.lines == "" && string(res.Document) != c.document || len(res.Omitted) != len(split(c.why)) ||
			lacks(fmt.Sprint(res.Omitted), c.why) || fmt.Sprint(res.Implied) != fmt.Sprint(split(c.implied)) {
			t.Errorf("%s:\n%s\nimplied %v, omitted %v", c.add, res.Document, res.Implied, res.Omitted)
		}
	}
}

func TestEveryNameAndCommentCanBeWritten(t *testing.T) {
	text := rapid.OneOf(rapid.SampledFrom([]string{"null", "~", "*", "1e3", "a: b", "a #b", "- a", "x, y", "a\n- [a, b, c]", "\u2028]", strings.Repeat("long ", 40) + "one"}), rapid.String())
	rapid.Check(t, func(t *rapid.T) {
		add := Addition{spec.Transition{From: "b", Action: text.Draw(t, "action"), To: text.Draw(t, "to")}, text.Draw(t, "comment")}
		if spec.CheckAction("", add.Action) != nil || spec.CheckState("", add.To) != nil || add.To == "b" {
			add.Action, add.To = "on", "c"
		}
		for _, name := range []string{"lists", "tall maps", "one line", "JSON"} {
			res, err := Add("s", []byte(strings.NewReplacer("«", "", "»", "").Replace(layouts[name])), []Addition{add}, false)
			if err != nil || !slices.Contains(res.Spec.Transitions, add.Transition) {
				t.Fatalf("%s: %v %v", name, err, res.Omitted)
			}
		}
	})
}
