package main

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// changes are declarations of a release and of its successor, with the use that the change breaks.
var changes = []struct{ before, after, broken string }{
	{"const Value = 1 << 63", "const Value = 2", ""},
	{"type Moved struct{ A int }", "type Moved = moved; type moved struct{ A, B int }", ""},
	{"type Promoted struct{ A int }", "type Promoted struct{ moved }", ""},
	{"func Wider[T ~int](T) {}", "func Wider[T any](T) {}", ""},
	{"type Sealed interface{ a() }", "type Sealed interface{ a(); B() }", ""},
	{"type secret int; func Secret(secret) {}", "type other int; func Secret(other) {}", ""},
	{"type Number interface{ ~int }", "", "Number"},
	{"func Gone() {}", "", "Gone"},
	{"func Argument(int) {}", "func Argument(int, ...int) {}", "Argument"},
	{"func Plain(any) {}", "func Plain[T any](T) {}", "Plain"},
	{"func Narrower[T any](T) {}", "func Narrower[T comparable](T) {}", "Narrower"},
	{"const Untyped = 1", "const Untyped int = 1", "Untyped"},
	{"var Variable int", "const Variable = 0", "Variable"},
	{"type Kind int32", "type Kind int64", "Kind"},
	{"type Alias = int", "type Alias int", "Alias"},
	{"type Field struct{ A any }", "type Field struct{ A int }", "Field.A"},
	{"type Literal struct{ A int }", "type Literal struct{ *moved }", "Literal.A"},
	{"type inner struct{ A int }; type Outer struct{ *inner }", "type Outer struct{}", "Outer.A"},
	{"type Key struct{}", "type Key struct{ a []int }", "Key (compared)"},
	{"type Receiver int; func (Receiver) M() {}", "type Receiver int; func (*Receiver) M() {}", "Receiver.M"},
	{"type List[T any] []T; func (*List[E]) Add(E) {}", "type List[T any] []T; func (*List[E]) Add(*E) {}", "List.Add"},
	{"type Grows interface{ A() }", "type Grows interface{ A(); B() }", "Grows (implemented)"},
	{"type Long interface{ A(" + strings.Repeat("int,", 99) + ") }", "type Long interface{ A(" + strings.Repeat("int,", 99) + "); B() }", "Long (implemented)"},
	{"type Shrinks interface{ A(); B() }", "type Shrinks interface{ A() }", "Shrinks.B"},
}

func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	file := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

// module returns the directory of a module whose package p has the declarations.
func module(t *testing.T, declarations ...string) string {
	t.Helper()
	dir := t.TempDir()
	write(t, dir, "go.mod", "module example.com/m\n\ngo 1.27\n")
	write(t, dir, "p/p.go", "package p\n"+strings.Join(declarations, "\n"))
	return dir
}

func usesOf(t *testing.T, dir string) string {
	t.Helper()
	var uses strings.Builder
	if err := run([]string{"generate", dir}, &uses); err != nil {
		t.Fatal(err)
	}
	return write(t, t.TempDir(), "uses.go", uses.String())
}

func TestExactlyTheBreakingChangesAreFound(t *testing.T) {
	var before, after, want, got []string
	for _, c := range changes {
		before, after = append(before, c.before), append(after, c.after)
		if c.broken != "" {
			want = append(want, "p."+c.broken)
		}
	}
	release := module(t, before...)
	write(t, release, "internal/q/q.go", "package q; func Private() {}")
	uses := usesOf(t, release)
	if err := run([]string{"check", release, uses}, io.Discard); err != nil {
		t.Fatalf("the release against itself: %v", err)
	}
	err := run([]string{"check", module(t, after...), uses}, io.Discard)
	if err == nil {
		t.Fatal("no use fails")
	}
	for line := range strings.Lines(err.Error()) {
		name, _, _ := strings.Cut(line, ":")
		got = append(got, name)
	}
	if slices.Sort(want); !slices.Equal(got, want) {
		t.Errorf("got\n%v\nwant %q", err, want)
	}
}

func TestExceptions(t *testing.T) {
	uses := usesOf(t, module(t, "func A() {}", "func B() {}"))
	for _, tt := range []struct{ name, after, exceptions, want string }{
		{"accepted", "func B() {}", "# a comment\n\np.A: why\n", ""},
		{"stale", "func B() {}", "p.A: why\np.B: why", "p.B: no such use fails"},
		{"pattern", "func B() {}", "p.*: why", "p.A: undefined"},
		{"no reason", "func B() {}", "p.A", "has no reason"},
		{"the module does not build", "func B() { c() }", "", "undefined: c"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			err := run([]string{"check", module(t, tt.after), uses, write(t, t.TempDir(), "exceptions", tt.exceptions)}, io.Discard)
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}
