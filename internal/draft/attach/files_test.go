package attach

import (
	"os"
	"slices"
	"testing"

	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/mine"
)

func TestNoEditIsLost(t *testing.T) {
	d := &Dir{Path: t.TempDir()}
	write := func(names ...string) {
		t.Helper()
		var specs []*Spec
		for _, name := range names {
			specs = append(specs, &Spec{Guard: &guess.Guard{Node: &guess.Node{Name: name}}, Draft: &mine.Draft{Text: []byte("name: " + name + "\n")}})
		}
		if err := d.WriteAll([]byte("name: m\n"), specs); err != nil {
			t.Fatal(err)
		}
	}
	edit := func(path, before, after string) string {
		t.Helper()
		text, _ := os.ReadFile(path)
		if err := os.WriteFile(path, []byte(before+string(text)+after), 0o644); err != nil || !Edited(path) {
			t.Fatalf("%s does not count as edited: %v", path, err)
		}
		return before + string(text) + after
	}
	write("a", "b", "c")
	write("a", "b", "c")
	if len(d.Saved) > 0 {
		t.Fatalf("saved %v, which nobody has edited", d.Saved)
	}
	want := []string{edit(d.Spec("a"), "# first\n", "")}
	edit(d.Spec("b"), "", "rules: []\n")
	write("a")
	want = append(want, edit(d.Spec("a"), "", "# second"))
	write("a")
	var kept []string
	for _, path := range d.Saved {
		text, _ := os.ReadFile(path)
		kept = append(kept, string(text))
	}
	if !slices.Equal(kept, want) {
		t.Errorf("kept %q, want %q", kept, want)
	}
	if got := d.Specs(); !slices.Equal(got, []string{d.Spec("a"), d.Spec("b")}) {
		t.Errorf("the specifications are %v", got)
	}
}
