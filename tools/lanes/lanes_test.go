// Package lanes tests the scripts of the gate: .ci/run and .ci/full with steps of its own, and .ci/link.
package lanes

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// steps takes the place of .ci/steps. The steps "sum" and "serve" end only if they run at the same time.
const steps = `
gate=(lint sum serve timed)
full=(one two)
lane_of() {
  case $1 in
  prepare | lint) echo first ;;
  sum | one) echo computing ;;
  timed) echo alone ;;
  *) echo waiting ;;
  esac
}
settings_of() { [[ $1 != one ]] || echo "${DEPTH:-}"; }
note() {
  echo "$step" >>../ran
  echo "$SPEX_TEST_SEED" >../seed
  [[ ${FAIL:-} != "$step" ]]
  [[ ${EDIT:-} != "$step" ]] || echo more >>source
}
meet() {
  touch "$work/$step.began"
  timeout 60 sh -c 'until [ -e "$0" ]; do sleep 0.02; done' "$work/$1.began"
  note
}
step_prepare() { :; }
step_lint() { note; }
step_sum() { meet serve; }
step_serve() { meet sum; }
step_timed() { cat "$work"/{sum,serve}.status; note; }
step_one() { note; echo 'NOT TESTED: the moon'; }
step_two() { note; }
`

// checkout is a repository with the real scripts and those steps.
type checkout struct {
	*testing.T
	dir string
}

func newCheckout(t *testing.T) checkout {
	t.Parallel()
	c := checkout{t, filepath.Join(t.TempDir(), "spex")}
	if err := os.CopyFS(filepath.Join(c.dir, ".ci"), os.DirFS("../../.ci")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(c.dir, ".ci/steps"), []byte(steps), 0o644); err != nil {
		t.Fatal(err)
	}
	c.want("git init && git add . && git -c user.name=test -c user.email=test@example.com commit -m test", 0, "", "")
	return c
}

// want runs a command, and checks its exit status, the sorted names of the steps that ran, and a part of its output.
func (c checkout) want(command string, status int, ran, output string) {
	c.Helper()
	cmd := exec.Command("bash", "-c", ": >../ran; "+command)
	cmd.Dir, cmd.Env = c.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME"), "SPEX_CI_CACHE=" + c.dir + "-cache"}
	out, err := cmd.CombinedOutput()
	got := strings.Join(slices.Sorted(strings.FieldsSeq(c.read("ran"))), " ")
	if cmd.ProcessState.ExitCode() != status || got != ran || !strings.Contains(string(out), output) {
		c.Fatalf("%s ran %q and ended with %v, want %q, status %d and %q:\n%s", command, got, err, ran, status, output, out)
	}
}

func (c checkout) read(name string) string {
	c.Helper()
	text, err := os.ReadFile(filepath.Join(c.dir, "..", name))
	if err != nil {
		c.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

func TestTheGateRunsTwoLanesAndSkipsNothing(t *testing.T) {
	c := newCheckout(t)
	for range 2 {
		c.want(".ci/run", 0, "lint serve sum timed", "5 of 5 steps passed")
	}
}

func TestAFailureInAnyLaneFailsTheGate(t *testing.T) {
	c := newCheckout(t)
	c.want("FAIL=lint .ci/run", 1, "lint", "FAILED: lint; 1 of 5")
	c.want("FAIL=sum .ci/run", 1, "lint serve sum", "FAILED: sum; 3 of 5")
	c.want("FAIL=serve .ci/run", 1, "lint serve sum", "FAILED: serve; 3 of 5")
	c.want("FAIL=timed .ci/run", 1, "lint serve sum timed", "FAILED: timed; 4 of 5")
	c.want("FAIL=sum KEEP_GOING=1 .ci/run", 1, "lint serve sum timed", "FAILED: sum; 4 of 5")
}

func TestPartsAddUpToOnePass(t *testing.T) {
	c := newCheckout(t)
	c.want(".ci/full one", 0, "one", "still needs: two")
	seed := c.read("seed")
	c.want("FAIL=two .ci/full", 1, "two", "seed "+seed+" still needs: two")
	c.want(".ci/full two", 0, "two", "seed "+seed+" has passed; NOT TESTED, wholly or in part: one")
	c.want(".ci/full", 0, "one two", "has passed")
	if c.read("seed") == seed {
		t.Error("the run after a whole pass has the same seed")
	}
}

func TestAPassCountsOnlyForItsTreeSeedAndSettings(t *testing.T) {
	c := newCheckout(t)
	const full = "SPEX_TEST_SEED=7 .ci/full"
	c.want(full, 0, "one two", "has passed")
	c.want(full, 0, "", "NOT TESTED, wholly or in part: one (1)")
	c.want("SPEX_TEST_SEED=8 .ci/full one", 0, "one", "still needs: two")
	c.want("DEPTH=2 "+full, 0, "one", "has passed")
	c.want("AGAIN=1 FAIL=two "+full, 1, "one two", "still needs: two")
	c.want("EDIT=two "+full, 0, "two", "still needs: two")
	c.want(full, 0, "one two", "has passed")
	c.want("git status --short", 0, "", "?? source")
}
