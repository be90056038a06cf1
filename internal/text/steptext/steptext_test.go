package steptext

import (
	"cmp"
	"os"
	"strings"
	"testing"
)

// Each paragraph of the file has a text and, if that changes, what people read.
func TestProse(t *testing.T) {
	cases, err := os.ReadFile("testdata/prose.txt")
	if err != nil {
		t.Fatal(err)
	}
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(cases)), "\n\n") {
		text, changed, _ := strings.Cut(paragraph, "\n")
		want := cmp.Or(changed, text)
		if got := Prose(text); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func FuzzTransitionIsReadBack(f *testing.F) {
	f.Add("new", "paid")
	f.Add("no changes to make", "changes to review")
	f.Add("begins in May", "a changes to b")
	f.Add("begin in", "__unknown__")
	f.Fuzz(func(t *testing.T, from, to string) {
		if from == "" || strings.Contains(from+to, "--") {
			return // no notation has room for arrows in names
		}
		for _, action := range []string{"pay", "an internal step", "changes to", "__unknown__", "__internal__", "__missed__", "__resync__"} {
			text := Transition(from, action, to)
			if got := Notation(text); got != from+" --["+action+"]-> "+to {
				t.Errorf("%q with the action %q is read as %q", text, action, got)
			}
		}
		for _, text := range []string{Transition("", initialisation, to), "begin in " + to} {
			if got := Notation(text); got != "nil --[__initialisation__]-> "+to {
				t.Errorf("%q is read as %q", text, got)
			}
		}
	})
}
