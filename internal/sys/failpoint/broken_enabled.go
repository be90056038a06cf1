//go:build spexbroken

package failpoint

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// BreaksEnabled reports whether this build can break promises.
const BreaksEnabled = true

// activeBreaks lists the promises that this process breaks. It does not change after the package is
// initialised.
var activeBreaks = parseBreaks(os.Getenv(BrokenEnv))

// IsBroken reports whether this process breaks the promise.
func IsBroken(b Break) bool { return slices.Contains(activeBreaks, b) }

// parseBreaks reads the names. An unknown name ends the process, because a test that breaks
// nothing would prove nothing.
func parseBreaks(text string) (list []Break) {
	for name := range strings.SplitSeq(text, ",") {
		if name == "" {
			continue
		}
		if !slices.Contains(Breaks(), Break(name)) {
			fmt.Fprintf(os.Stderr, "%s: there is no break %q; there are %q\n", BrokenEnv, name, Breaks())
			os.Exit(2)
		}
		list = append(list, Break(name))
	}
	fmt.Fprintf(os.Stderr, "THIS BUILD CAN BREAK ITS PROMISES, for tests of tests alone: it breaks %q\n", list)
	return list
}
