//go:build spexbroken

package broken

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// Enabled reports whether this build can break promises.
const Enabled = true

// active lists the promises that this process breaks. It does not change after the package is
// initialised.
var active = parse(os.Getenv(Env))

// Is reports whether this process breaks the promise.
func Is(b Break) bool { return slices.Contains(active, b) }

// parse reads the names. An unknown name ends the process, because a test that breaks
// nothing would prove nothing.
func parse(text string) (list []Break) {
	for name := range strings.SplitSeq(text, ",") {
		if name == "" {
			continue
		}
		if !slices.Contains(Breaks(), Break(name)) {
			fmt.Fprintf(os.Stderr, "%s: there is no break %q; there are %q\n", Env, name, Breaks())
			os.Exit(2)
		}
		list = append(list, Break(name))
	}
	fmt.Fprintf(os.Stderr, "THIS BUILD CAN BREAK ITS PROMISES, for tests of tests alone: it breaks %q\n", list)
	return list
}
