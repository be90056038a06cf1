package eventlog

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// endlessText returns a reader of begin and then of lines without an end, each with its own number.
func endlessText(begin, line string) io.Reader {
	return io.MultiReader(strings.NewReader(begin), &endlessLines{line: line})
}

type endlessLines struct {
	line, rest string
	n          int
}

func (e *endlessLines) Read(p []byte) (int, error) {
	if e.rest == "" {
		e.n++
		e.rest = strings.ReplaceAll(e.line, "#", fmt.Sprint(e.n))
	}
	n := copy(p, e.rest)
	e.rest = e.rest[n:]
	return n, nil
}

// An input without an end is refused before it fills the memory.
func TestEndlessInput(t *testing.T) {
	const table = "case,activity,time\n"
	for name, tc := range map[string]struct {
		in   io.Reader
		want string
	}{
		"cases":            {endlessText(table, "#,a,2026-01-01\n"), "need more than"},
		"events":           {endlessText(table, "1,a,2026-01-01\n"), "need more than"},
		"activities":       {endlessText(table, "1,a#,2026-01-01\n"), "need more than"},
		"metadata":         {endlessText(table, "#,a,2026-01-01\n"), "need more than"},
		"JSON Lines":       {endlessText("", `{"case":#,"activity":"a","time":"2026-01-01"}`+"\n"), "need more than"},
		"JSON array":       {endlessText("[", `{"case":1,"activity":"a","time":"2026-01-01"},`), "need more than"},
		"traces":           {endlessText("<log>", "<trace><event><string key='concept:name' value='a#'/></event></trace>"), "need more than"},
		"empty traces":     {endlessText("<log>", "<trace/>"), "need more than"},
		"events, no trace": {endlessText("<log>", "<event><string key='case:concept:name' value='#'/><string key='concept:name' value='a'/></event>"), "need more than"},
		"depth":            {endlessText("<log>", "<list>"), "nested more than"},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := New(tc.in, "l", Options{Meta: []Meta{{Column: "time"}}})
			if err != nil {
				t.Fatal(err)
			}
			if l.budget.most != pipeBudget {
				t.Errorf("the budget is %d", l.budget.most)
			}
			l.budget.most = 1 << 20
			for _, err = range l.Cases() {
				if err != nil {
					break
				}
			}
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want %s", err, tc.want)
			}
		})
	}
}

// Rows and elements without an event may follow each other only so long.
func TestEndlessWithoutEvents(t *testing.T) {
	l, err := New(endlessText("case,activity,time\n", ",,\n"), "l", Options{})
	if err != nil {
		t.Fatal(err)
	}
	l.src.(*tableSource).idle = maxIdle - 100
	if _, err = render(l); err == nil || !strings.Contains(err.Error(), "l:102: no step is in the last") {
		t.Errorf("rows: %v", err)
	}
	l, err = New(endlessText("<log><list key='l'>", "<string key='#' value=''/>"), "l", Options{})
	if err != nil {
		t.Fatal(err)
	}
	x := l.src.(*xesSource)
	x.idle = maxIdle - 100
	if _, err = render(l); err == nil || !strings.Contains(err.Error(), "attributes follow each other") {
		t.Errorf("elements: %v", err)
	}
}

// A file ends, so it may need more memory.
func TestBudgetOfFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "l.csv")
	if err := os.WriteFile(path, []byte("case,activity,time\n1,a,2026-01-01\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := Open(path, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if l.budget.most != pipeBudget+34*perByte || l.checkIdle(maxIdle+1, 1) != nil {
		t.Errorf("got %+v", l.budget)
	}
}
