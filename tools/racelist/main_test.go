package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestList(t *testing.T) {
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"go.mod":          "module m\ngo 1.26",
		"statement/a.go":  "package statement; func F() { go F() }",
		"group/a.go":      `package group; import "sync"; func F(wg *sync.WaitGroup) { wg.Go(func() {}) }`,
		"timer/a.go":      `package timer; import "time"; var _ = time.AfterFunc(1, func() {})`,
		"user/a.go":       `package user; import "m/statement"; var F = statement.F`,
		"quiet/a.go":      "package quiet // go F()",
		"quiet/a_test.go": "package quiet; func TestAlone() {}",
		"some/a.go":       "package some",
		"some/a_test.go": `package some; import other "m/timer"
			func TestAlone() {}
			func TestStatement() { go TestAlone() }
			func TestHelper() { outer() }
			func TestImport() { other.F() }
			func TestInterface() { use(&fake{}) }
			func TestParallel(t *T) { t.Parallel() }`,
		"some/b_test.go": `package some
			func outer() { inner() }
			var inner = func() { go TestAlone() }
			func (*fake) Method() { go TestAlone() }`,
		"setup/a_test.go": "package setup; func TestMain() { go TestAny() }; func TestAny() {}",
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	if err := run(dir, &got); err != nil {
		t.Fatal(err)
	}
	const want = `m/group
m/setup ^(TestAny)$
m/some ^(TestHelper|TestImport|TestInterface|TestParallel|TestStatement)$
m/statement
m/timer
m/user
`
	if got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}
