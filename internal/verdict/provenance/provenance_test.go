package provenance

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func FuzzStamp(f *testing.F) {
	for _, text := range []string{"", "2.4", "a\x00b\x1b[2J", "\xff", strings.Repeat("€", 200)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		name := Clean(text, MaxName)
		if len(name) > MaxName || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
			t.Fatalf("%q is cleaned to %q", text, name)
		}
		s := Of(&typesv1.Sender{Service: "shop", Release: text, Replica: "r"}, text, nil).Or(Of(nil, "", &typesv1.Transaction{Id: "7", Changes: text}))
		if want := (Fields{"shop", name, "r", Clean(text, MaxChanges), "7", name, ""}); s.Fields() != want || s.Release().Name() != name {
			t.Fatalf("got %q, want %q", s.Fields(), want)
		}
		if !strings.HasPrefix(text, string(Stamp(text).Release())) {
			t.Fatalf("%q has another release", text)
		}
	})
}
