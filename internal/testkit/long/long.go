// Package long chooses between the short form of a test, which go test runs by default, and its long
// form, which runs if SPEX_TEST_LONG is 1. The gate, .ci/run, sets SPEX_TEST_GATE to 1, and so runs the cheaper long forms.
//
// .ci/full searches the source for the calls of OnlyOnce. So such a call stands in the function TestX
// itself, or in its body testX.
package long

import (
	"flag"
	"os"
	"strconv"
	"strings"
	"testing"
)

func enabled() bool { return os.Getenv("SPEX_TEST_LONG") == "1" }

// inGate reports whether the cheaper long forms run. They also do with -run, since whoever names a test expects it to run.
func inGate() bool {
	if flag.Lookup("test.run").Value.String() != "" {
		return true
	}
	return enabled() || raceDetector || os.Getenv("SPEX_TEST_GATE") == "1"
}

// Pick returns the value for the form that runs, such as a size or a number of rounds.
func Pick[T any](short, long T) T {
	if enabled() {
		return long
	}
	return short
}

// PickForGate is Pick for a long form that is cheap enough for the gate, the race detector and -run.
func PickForGate[T any](short, long T) T {
	if inGate() {
		return long
	}
	return short
}

// InGate skips a test that has no short form, but is cheap enough for the gate, the race detector and -run.
func InGate(t testing.TB) {
	t.Helper()
	if !inGate() {
		t.Skip("runs with SPEX_TEST_GATE=1")
	}
}

// Only skips a test that has no short form, unless the long forms run or the race detector does.
func Only(t testing.TB) {
	t.Helper()
	if !enabled() && !raceDetector {
		t.Skip("runs with SPEX_TEST_LONG=1")
	}
}

// OnlyOnce is Only for a test that the race detector need not repeat: its work is in other processes, or other tests start the
// same goroutines.
func OnlyOnce(t testing.TB) {
	t.Helper()
	if raceDetector && !enabled() {
		test, _, _ := strings.Cut(t.Name(), "/")
		t.Skipf("not under the race detector by default: in its package, run SPEX_TEST_LONG=1 go test -race -run '^%s$'", test)
	}
	Only(t)
}

// Data returns the directory that SPEX_DATA names, and skips the test if it is not set.
func Data(t testing.TB) string {
	t.Helper()
	dir := os.Getenv("SPEX_DATA")
	if dir == "" {
		t.Skip("SPEX_DATA is not set: docs/contributing/testing.md#long-forms-and-external-data describes the directory that it names")
	}
	return dir
}

// Checks sets how many cases the property tests of t try in the short form. The long form keeps the
// number of package rapid, and so does a run with -rapid.checks or RAPID_CHECKS. t must not be parallel.
func Checks(t testing.TB, short int) {
	t.Helper()
	checks := flag.Lookup("rapid.checks")
	given := os.Getenv("RAPID_CHECKS") != ""
	flag.Visit(func(f *flag.Flag) { given = given || f == checks })
	if enabled() || given {
		return
	}
	set := func(value string) {
		if err := checks.Value.Set(value); err != nil {
			t.Error(err)
		}
	}
	set(strconv.Itoa(short))
	t.Cleanup(func() { set(checks.DefValue) })
}

// AtOnce lets n tests run in parallel, unless -parallel says otherwise. It is for the TestMain of a package whose tests
// mostly wait, which the default of Go ignores.
func AtOnce(n int) {
	_ = flag.Set("test.parallel", strconv.Itoa(n)) // never fails for a number; the command line is parsed later
}
