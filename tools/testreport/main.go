// Command testreport shortens the output of go test -json, and says what was not tested.
//
//	go test -json ./... | testreport [-show REGEXP] [-elsewhere REGEXP] [-seed SEED] [-repeat COMMAND]
//
// It prints the result of each package, and all output of tests that fail or do not end. It prints a line that begins with
// NOT TESTED for each test that logs these words, and for each that is skipped. A skip does not count if its reason has the
// words "nothing to test", or matches -elsewhere. The last lines name each failed test, its seed and the command that repeats it.
// The exit status is 1 if no test has run or been skipped.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
)

const mark = "NOT TESTED"

// An event is a line of go test -json. Test is empty for one of the package or of the build.
type event struct{ Action, Package, Test, Output string }

type report struct {
	out             io.Writer
	show, elsewhere *regexp.Regexp // nil matches nothing
	// held has the output of the tests that have not ended, by package.
	held map[string][]event
	// running has the tests that have begun, and neither ended nor paused, by package.
	running  map[string][]string
	tests    int
	failures failures
}

func main() {
	r := report{out: os.Stdout}
	pattern := func(to **regexp.Regexp) func(string) error {
		return func(text string) (err error) {
			*to, err = regexp.Compile(text)
			return err
		}
	}
	flag.Func("show", "also print the lines that match this `regexp`", pattern(&r.show))
	flag.Func("elsewhere", "a `regexp` for the reasons of skips whose tests another command runs", pattern(&r.elsewhere))
	seed := flag.String("seed", "unknown", "the `seed` of the run")
	repeat := flag.String("repeat", "go test", "the `command` of the run, with its environment and without its packages")
	flag.Parse()
	err := r.read(os.Stdin)
	r.failures.summarize(r.out, *seed, *repeat)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

func (r *report) read(in io.Reader) error {
	r.held, r.running = map[string][]event{}, map[string][]string{}
	for dec := json.NewDecoder(in); dec.More(); {
		var e event
		if err := dec.Decode(&e); err != nil {
			return fmt.Errorf("the input is not that of go test -json: %w", err)
		}
		switch e.Action {
		case "build-output":
			fmt.Fprint(r.out, e.Output)
		case "output":
			r.add(e)
		case "run", "cont":
			r.running[e.Package] = append(r.running[e.Package], e.Test)
		case "pause":
			r.stop(e)
		case "pass", "skip", "fail":
			r.stop(e)
			r.end(e)
		}
	}
	for name := range r.held { // go test was killed
		r.end(event{Action: "fail", Package: name})
	}
	if r.tests == 0 {
		return errors.New("no test has run: correct the packages or the pattern of -run")
	}
	return nil
}

// add holds output back, as whole lines: go test cuts long ones.
func (r *report) add(e event) {
	held := r.held[e.Package]
	if n := len(held); n > 0 && held[n-1].Test == e.Test && !strings.HasSuffix(held[n-1].Output, "\n") {
		held[n-1].Output += e.Output
	} else if !strings.HasPrefix(e.Output, "=== ") {
		r.held[e.Package] = append(held, e)
	}
}

func (r *report) stop(e event) {
	r.running[e.Package] = slices.DeleteFunc(r.running[e.Package], func(test string) bool { return test == e.Test })
}

// end reports on a test, or on a package with all that is left of it.
func (r *report) end(e event) {
	if e.Test == "" && e.Action == "fail" { // a crash or the time limit has ended these tests
		for _, test := range slices.Backward(r.running[e.Package]) {
			r.end(event{Action: "fail", Package: e.Package, Test: test})
		}
	}
	var lines []string
	r.held[e.Package] = slices.DeleteFunc(r.held[e.Package], func(o event) bool {
		own := e.Test == "" || o.Test == e.Test
		if own {
			lines = append(lines, o.Output)
		}
		return own
	})
	if e.Test == "" {
		delete(r.held, e.Package)
	} else {
		r.tests++
	}
	if e.Action == "fail" {
		r.failures.add(failure{e.Package, e.Test, lines})
	}
	said, marked := "no reason is given", false
	for _, line := range lines {
		switch {
		case e.Action == "fail", e.Test == "" && strings.HasPrefix(line, "ok "):
			fmt.Fprint(r.out, line)
		case strings.Contains(line, mark):
			r.notTested(e, line)
			marked = true
		case matches(r.show, line):
			fmt.Fprint(r.out, line)
		}
		if !strings.HasPrefix(strings.TrimSpace(line), "--- SKIP") {
			said = line
		}
	}
	if e.Action == "skip" && e.Test != "" && !marked && !strings.Contains(said, "nothing to test") && !matches(r.elsewhere, said) {
		r.notTested(e, said)
	}
}

func (r *report) notTested(e event, reason string) {
	fmt.Fprintf(r.out, "%s: %s: %s\n", mark, nameOf(e.Package, e.Test), strings.TrimSpace(strings.Replace(reason, mark+": ", "", 1)))
}

func matches(pattern *regexp.Regexp, line string) bool {
	return pattern != nil && pattern.MatchString(line)
}
