package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/text/safetext"
)

func TestFold(t *testing.T) {
	cases := []struct {
		text, indent, hang string
		width              int
		want               string
	}{
		{"", "", "", 10, ""},
		{"one two three", "", "", 0, "one two three"},
		{"one two three", "", "", 7, "one two\nthree"},
		{"one two three", "  ", "  ", 9, "  one two\n    three"},
		// A word that is too long has a line of its own, and is not broken.
		{"a incomprehensibilities b", "", "", 10, "a\nincomprehensibilities\nb"},
		// Spaces at the beginning are part of the indent: nested lists.
		{"  - one two", " ", "", 8, "   - one\n   two"},
		// Width counts characters, not bytes.
		{"äöü äöü äöü", "", "", 7, "äöü äöü\näöü"},
	}
	for _, c := range cases {
		if got := cli.Fold(c.text, c.indent, c.hang, c.width); got != c.want {
			t.Errorf("fold(%q, %q, %q, %d) = %q, want %q", c.text, c.indent, c.hang, c.width, got, c.want)
		}
	}
}

func TestWidthFollowsTheTerminal(t *testing.T) {
	cases := []struct {
		columns string
		tty     bool
		real    int
		want    int
	}{
		{"", false, 0, cli.DefaultWidth},
		{"", true, 90, 90},
		{"", true, 300, 120},
		{"", true, 10, 40},
		{"", true, 0, cli.DefaultWidth},
		{"72", false, 0, 72},
		{"72", true, 200, 72},
		{"many", true, 80, 80},
	}
	for _, c := range cases {
		a := &cli.App{
			Env:       func(key string) string { return map[string]string{"COLUMNS": c.columns}[key] },
			StdoutTTY: c.tty, Columns: func() int { return c.real },
		}
		if got := a.Width(); got != c.want {
			t.Errorf("COLUMNS=%q, terminal %v of %d: %d, want %d", c.columns, c.tty, c.real, got, c.want)
		}
	}
}

// Names of actions and files are text in Markdown, in sentences and headings.
func TestNamesAreNoMarkup(t *testing.T) {
	t.Chdir(t.TempDir())
	write := func(file, text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	codeSpan := regexp.MustCompile("`` .*? ``|`[^`]*`")
	write("plain.yaml", "name: flow\ntransitions: [[a, go, b]]")
	for _, name := range []string{"<img src=x>", "[a](b)", "*a*", "_a_", "a`<b>", "&lt;"} {
		write("[odd].yaml", "name: flow\ntransitions: [[a, '"+name+"', b]]")
		out := newShell(nil).mustRun(t, 1, "diff", "[odd].yaml", "plain.yaml", "--format", "markdown")
		if !strings.Contains(out, safetext.Markdown(name)) {
			t.Errorf("%s is not named in %s", name, out)
		}
		rest := codeSpan.ReplaceAllString(regexp.MustCompile(`\\.`).ReplaceAllString(out, ""), "")
		if strings.Contains(rest, name) || strings.Contains(rest, "[odd]") {
			t.Errorf("%s is markup in %s", name, out)
		}
	}
}
