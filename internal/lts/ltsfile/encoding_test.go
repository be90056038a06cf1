package ltsfile

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/spexio/spex/internal/lts"
)

// Every format may be saved in any way that editors offer.
func TestEncodings(t *testing.T) {
	wide := func(order unicode.Endianness, mark unicode.BOMPolicy) func(string) string {
		return func(text string) string {
			out, err := unicode.UTF16(order, mark).NewEncoder().String(text)
			if err != nil {
				t.Fatal(err)
			}
			return out
		}
	}
	ends := func(end string) func(string) string {
		return func(text string) string { return strings.ReplaceAll(text, "\n", end) }
	}
	saved := map[string]func(string) string{
		"UTF-16LE": wide(unicode.LittleEndian, unicode.UseBOM), "UTF-16BE": wide(unicode.BigEndian, unicode.UseBOM),
		"UTF-16LE without a mark": wide(unicode.LittleEndian, unicode.IgnoreBOM), "UTF-16BE without a mark": wide(unicode.BigEndian, unicode.IgnoreBOM),
		"UTF-8 with a mark": func(text string) string { return "\uFEFF" + text },
		"Windows":           ends("\r\n"), "old Mac": ends("\r"),
		"old Mac in UTF-16": func(text string) string { return wide(unicode.LittleEndian, unicode.UseBOM)(ends("\r")(text)) },
	}
	for format, text := range map[Format]string{
		AUT:     "des (0,2,2)\n(0,\"größe\",1)\n(1,i,0)\n",
		DOT:     "// comment\ndigraph {\n s [shape=point]\n s -> 0\n 0 -> 1 [label=\"größe\"]\n 1 -> 0 [label=i]\n}\n",
		Mermaid: "stateDiagram-v2\n[*] --> 0\n0 --> 1 : größe\n1 --> 0 : i\n",
		JSON:    "{\"initial\": 0,\n\"states\": 2,\n\"transitions\": [[0, \"größe\", 1], [1, \"i\", 0]]}\n",
	} {
		for how, save := range saved {
			s, err := Read("f", strings.NewReader(save(text)), format, Options{})
			if err != nil {
				t.Errorf("%s in %s: %v", format, how, err)
				continue
			}
			if got, want := content(s, false), "2 states, initial 0\n0 \"größe\" 1\n1 internal 0\n"; got != want {
				t.Errorf("%s in %s: got\n%s", format, how, got)
			}
		}
		old := strings.NewReplacer("ö", "\xf6", "ß", "\xdf").Replace(text)
		if _, err := Read("f", strings.NewReader(old), format, Options{}); err == nil || !strings.Contains(err.Error(), "save the file as UTF-8") {
			t.Errorf("%s in Latin-1: %v", format, err)
		}
	}
}

// Without escapes, AUT cannot hold every label. Actions that no transition has do not matter.
func TestNoEscapes(t *testing.T) {
	for name, plain := range map[string]bool{"pay, then ship": true, "größe": true, `say "hi"`: false, `a\b`: false, "a\nb": false} {
		s := &lts.System{Alphabet: new(lts.Alphabet)}
		var b lts.Builder
		b.AddStates(1)
		b.Add(0, s.Alphabet.Intern(name), 0)
		s.Alphabet.Intern(`unused "x"`)
		s.LTS = b.Build(0)
		for _, format := range Formats() {
			var out bytes.Buffer
			err := Write(&out, s, format, WriteOptions{Tau: "tau", NoEscapes: true})
			if refused := errors.Is(err, ErrEscape); refused == (plain || format != AUT) || !refused && err != nil {
				t.Errorf("%s with %q: %v", format, name, err)
			}
		}
	}
}
