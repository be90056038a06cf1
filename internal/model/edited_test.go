package model

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/spec"
)

// inUTF16 returns text as editors on Windows save it when the user chooses "Unicode".
func inUTF16(order binary.AppendByteOrder, text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune("\uFEFF" + text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

// Changes of layout, by people or their editors, do not change what a file says.
func TestEditedFilesSayTheSame(t *testing.T) {
	const plain = "Specification: shop\nLearning mode: true\n\nnil --[__initialisation__]-> open\nopen --[sell it]-> été\nété --[__internal__]-> open\n"
	want := &File{Spec: "shop", Learning: true, Transitions: []Transition{
		Init("open"), {From: "open", Action: "sell it", To: "été"}, {From: "été", Action: spec.Internal, To: "open"},
	}}
	lines := strings.SplitAfter(plain, "\n")
	replace := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(plain) }
	for name, text := range map[string]string{
		"as it is written":              plain,
		"the Elixir library's heading":  replace("true\n\n", "true\nTransitions:\n"),
		"a blank at each line's end":    replace("\n", " \n"),
		"a tab at each line's end":      replace("\n", "\t\n"),
		"no-break spaces at line ends":  replace("\n", "\u00A0\n"),
		"indented":                      "  " + replace("\n", "\n  "),
		"indented by tabs":              "\t" + replace("\n", "\n\t"),
		"aligned arrows":                replace("open --[", "open     --[", "]-> ", "]->    "),
		"tabs beside arrows":            replace(" --[", "\t--[", "]-> ", "]->\t"),
		"blanks around reserved names":  replace("__initialisation__", " __initialisation__ ", "__internal__", " __internal__ "),
		"a byte order mark":             "\uFEFF" + plain,
		"two byte order marks":          "\uFEFF\uFEFF" + plain,
		"a byte order mark in line 4":   replace("nil ", "\uFEFFnil "),
		"UTF-16, little end first":      inUTF16(binary.LittleEndian, plain),
		"UTF-16, big end first":         inUTF16(binary.BigEndian, plain),
		"CRLF":                          replace("\n", "\r\n"),
		"CR":                            replace("\n", "\r"),
		"CRCRLF":                        replace("\n", "\r\r\n"),
		"no line end at the end":        strings.TrimSuffix(plain, "\n"),
		"blank lines":                   "\n" + replace("\n", "\n \n\n"),
		"no blank line":                 replace("\n\n", "\n"),
		"TRUE":                          replace("true", "TRUE"),
		"keys in lower case":            replace("Spec", "spec", "Learn", "learn"),
		"no blank after the colons":     replace(": ", ":"),
		"blanks around the colons":      replace(": ", " :  "),
		"the learning mode comes first": lines[1] + lines[0] + strings.Join(lines[2:], ""),
		"no keys":                       replace("Specification: ", "", "Learning mode: ", ""),
		"transitions in another order":  strings.Join(lines[:3], "") + lines[5] + lines[4] + lines[3],
		"a line twice, once with blank": plain + "open --[sell it]-> été \n",
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Decode("x.spex", strings.NewReader(text))
			if err != nil {
				t.Fatal(err)
			}
			if got.Spec != want.Spec || got.Learning != want.Learning || !slices.Equal(got.Transitions, want.Transitions) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
}

// Decode refuses what cannot be right, and the error names the line.
func TestEditedFilesThatCannotBeRight(t *testing.T) {
	const head, steps = "Specification: shop\nLearning mode: false\n", "nil --[__initialisation__]-> open\nopen --[sell]-> sold\n"
	for _, tc := range []struct{ name, text, want string }{
		{"a mode that is none", "Specification: shop\nLearning mode: yes\n\n" + steps, "x.spex:2: the learning mode is neither true nor false"},
		{"a mode that is cut off", "Specification: shop\nLearning mode: tru\n\n" + steps, "x.spex:2: the learning mode is neither true nor false"},
		{"no mode", "Specification: shop\n\n" + steps, "x.spex:3: the transitions begin before the header is complete"},
		{"no name", "Learning mode: false\n\n" + steps, "x.spex:3: the transitions begin before the header is complete"},
		{"no header", steps, "x.spex:1: the transitions begin before the header is complete"},
		{"an empty name", "Specification:\nLearning mode: false\n\n" + steps, "x.spex:1: the specification's name is empty"},
		{"two names", "Specification: shop\nSpecification: store\nLearning mode: false\n\n" + steps, "x.spex:2: the header says this twice"},
		{"two modes", "Learning mode: true\nLearning mode: false\nSpecification: shop\n\n" + steps, "x.spex:2: the header says this twice"},
		{"a third line that is nothing", head + "pending -[lose]-> lost\n" + steps, `x.spex:3: this is not a transition: "pending -[lose]-> lost"`},
		{"two files in one", head + "\n" + steps + head + "\n" + steps, "x.spex:6: this line of the header comes after the header"},
		{"a header at the end", head + "\n" + steps + "learning mode: true", "x.spex:6: this line of the header comes after the header"},
		{"UTF-16 without a mark", inUTF16(binary.LittleEndian, head+steps)[2:], "x.spex:1: the line has a zero byte"},
		{"a reserved name with a blank", head + "\n" + steps + "sold --[a]-> __internal__ \n", "x.spex:6: to is the reserved name __internal__"},
		{"a name of blanks", head + "\n" + steps + "sold --[a]->  \n", "x.spex:6: to is empty"},
		{"a count that is none", head + "Blanks that belong to names: many\n" + steps, "x.spex:3: this must be one line with a number"},
		{"a count behind a transition", head + "\n" + steps + "Blanks that belong to names: 0\n", "x.spex:6: this line of the header"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f, err := Decode("x.spex", strings.NewReader(tc.text))
			if err == nil {
				t.Fatalf("accepted as %+v", *f)
			}
			if !strings.HasPrefix(err.Error(), tc.want) || !errors.Is(err, ErrSyntax) {
				t.Errorf("got  %v\nwant %s...", err, tc.want)
			}
		})
	}
}

// A file states how many blanks belong to its names. Decode refuses a file from which an editor
// removed some.
func TestBlanksThatBelongToNames(t *testing.T) {
	f := &File{Spec: "shop ", Transitions: []Transition{Init(" open"), {From: " open", Action: "sell ", To: "sold"}, {From: " open", Action: "lose", To: "lost  "}}}
	const want = "Specification: shop \nLearning mode: false\nBlanks that belong to names: 7\n" +
		"nil --[__initialisation__]->  open\n open --[lose]-> lost  \n open --[sell ]-> sold\n"
	var out bytes.Buffer
	if err := Encode(&out, f); err != nil || out.String() != want {
		t.Fatalf("written as %q (%v), want %q", out.String(), err, want)
	}
	back, err := Decode("x.spex", strings.NewReader(want))
	if err != nil || back.Spec != f.Spec || !slices.Equal(back.Transitions, Union(f.Transitions)) {
		t.Errorf("read back as %+v, %v", back, err)
	}
	for name, text := range map[string]string{
		"line ends are trimmed":     strings.ReplaceAll(strings.ReplaceAll(want, "  \n", "\n"), " \n", "\n"),
		"indentation is taken away": strings.ReplaceAll(want, "\n ", "\n"),
		"a blank more":              strings.Replace(want, "sold", "sold ", 1),
	} {
		if got, err := Decode("x.spex", strings.NewReader(text)); err == nil || !strings.HasPrefix(err.Error(), "x.spex:3: names begin and end with ") {
			t.Errorf("%s: read as %+v, %v", name, got, err)
		}
	}
}

// Files written before the header counted blanks also contain names with blanks. A state keeps its
// blanks if one step leads to this name and another leaves it.
func TestFilesWithoutTheCountOfBlanks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := rapid.SliceOfNDistinct(rapid.StringMatching(`( |  )?[a-c]( [a-c])?( |  )?`), 1, 5, rapid.ID[string]).Draw(t, "states")
		action := rapid.StringMatching(` ?[a-c] ?`)
		// A ring enters and leaves each state.
		want := []Transition{Init(names[0])}
		for i, from := range names {
			want = append(want, Transition{From: from, Action: action.Draw(t, "action"), To: names[(i+1)%len(names)]})
		}
		want = Union(want)
		text := "Specification: shop\nLearning mode: false\n\n"
		for _, tr := range want {
			text += tr.String() + "\n"
		}
		got, err := Decode("x.spex", strings.NewReader(text))
		if err != nil || !slices.Equal(got.Transitions, want) {
			t.Fatalf("%q is read as %+v, %v", text, got, err)
		}
	})
}
