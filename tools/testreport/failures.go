package main

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// lastLines is how many lines of a failed test the summary repeats.
const lastLines = 40

// noise matches the lines that would push the reason of a failure out of the summary: logs of servers, the draws of rapid, and
// the progress of a test in another process.
var noise = regexp.MustCompile(`\.log> |\[rapid\] draw |\| .*=== `)

// A failure is a test that has failed or has not ended. test is empty if the package has failed outside its tests.
type failure struct {
	pkg, test string
	lines     []string
}

type failures []failure

// add records a failure, unless it follows from one that is recorded: a test fails with its subtests, and a package with its tests.
func (all *failures) add(f failure) {
	within := func(earlier failure) bool {
		return earlier.pkg == f.pkg && (f.test == "" || strings.HasPrefix(earlier.test, f.test+"/"))
	}
	if !slices.ContainsFunc(*all, within) {
		*all = append(*all, f)
	}
}

// summarize prints the last lines of each failure, and then names each with the command that repeats it. goTest is the command of
// the run without its packages.
func (all failures) summarize(out io.Writer, seed, goTest string) {
	for _, f := range all {
		fmt.Fprintf(out, "\n%s:\n%s", nameOf(f.pkg, f.test), strings.Join(f.excerpt(), ""))
	}
	for _, f := range all {
		fmt.Fprintf(out, "\nFAILED: %s, with the seed %s. Repeat it:\n  %s\n", nameOf(f.pkg, f.test), seed, f.command(goTest))
	}
}

// excerpt returns the last lines. After a panic come the stacks of all goroutines, so then it returns the lines around the panic.
func (f failure) excerpt() []string {
	lines := slices.DeleteFunc(slices.Clone(f.lines), noise.MatchString)
	end := len(lines)
	if at := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "panic: ") }); at >= 0 {
		end = min(end, at+lastLines/2)
	}
	return lines[max(0, end-lastLines):end]
}

func (f failure) command(goTest string) string {
	if f.test == "" {
		return goTest + " " + f.pkg
	}
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(f.test), "/", "$/^") + "$"
	return fmt.Sprintf("%s %s -run '%s'", goTest, f.pkg, strings.ReplaceAll(pattern, "'", `'\''`))
}

func nameOf(pkg, test string) string {
	return strings.TrimSpace(strings.TrimPrefix(pkg, "github.com/spexio/spex/") + " " + test)
}
