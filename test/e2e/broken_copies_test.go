//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/sys/failpoint"
)

// TestOutagesSeeBrokenBuilds: the random schedules of TestRollingOutages, in test/inproc, fail for each fault of copies. They stop at the
// first seed that does.
func TestOutagesSeeBrokenBuilds(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	program := filepath.Join(t.TempDir(), "inproc.test")
	if out, err := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-tags", testTags, "-o", program, "../inproc").CombinedOutput(); err != nil {
		t.Fatalf("build the tests that can be broken: %v\n%s", err, out)
	}
	for what, finding := range outageBreaks {
		t.Run(string(what), func(t *testing.T) {
			cmd := exec.Command(program, "-test.run=^TestRollingOutages$", "-test.failfast", "-outages.from=1", "-outages.seeds=100", "-outages.serial")
			cmd.Env = append(os.Environ(), failpoint.BrokenEnv+"="+string(what))
			out, err := cmd.CombinedOutput()
			if err == nil || !strings.Contains(string(out), finding) {
				t.Fatalf("%v, want a failure with %q:\n%s", err, finding, out)
			}
			t.Logf("seen by %s", regexp.MustCompile(`seed=\d+`).Find(out))
		})
	}
}

// outageBreaks has the reason that a shard without a leader must give for each break.
var outageBreaks = map[failpoint.Break]string{
	failpoint.CopyAwaitsCommit: "was elected, but has no majority to commit with",
	failpoint.CopyOverSplit:    "no replica that runs has the data",
}
