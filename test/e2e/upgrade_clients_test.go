//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestReleasedClients runs the last release's clients for Python and TypeScript against that release and this build, and compares what
// they answer and what they have stored.
func TestReleasedClients(t *testing.T) {
	program := releasedProgram(t)
	t.Parallel()
	old, built := startLaundryServer(t, program), startLaundryServer(t, binary)
	drivers := map[string]func(*testing.T, string) []string{"python": releasedPython, "typescript": releasedTypeScript}
	for language, prepare := range drivers {
		t.Run(language, func(t *testing.T) {
			command := prepare(t, copyReleasedClient(t, program, language))
			was := old.play(t, language, command)
			is := built.play(t, language, command)
			compareClientAnswers(t, was, is, correctedAnswers)
		})
	}
}

// compareClientAnswers demands equal answers, except that a corrected answer must have changed, and have the given words.
func compareClientAnswers(t *testing.T, was, is, corrected map[string]string) {
	t.Helper()
	for call, old := range was {
		if corrected[call] == "" && is[call] != old {
			t.Errorf("%s differs from the release:\n is: %s\nwas: %s", call, is[call], old)
		}
	}
	for call, words := range corrected {
		if is[call] == was[call] || !strings.Contains(is[call], words) {
			t.Errorf("%s must have changed to %q:\n is: %s\nwas: %s", call, words, is[call], was[call])
		}
	}
}

// copyReleasedClient copies a client out of the source that .ci/compatible keeps beside the directory of a release's program.
func copyReleasedClient(t *testing.T, program, language string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	source := filepath.Join(filepath.Dir(program), "..", "source", "sdk", language)
	if err := os.CopyFS(dir, os.DirFS(source)); err != nil {
		t.Fatalf("copy %s: %v: take %s from '.ci/compatible program'", source, err, releasedBinary)
	}
	return dir
}

// releasedPython returns the command of the driver in a client's directory.
func releasedPython(t *testing.T, dir string) []string {
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("NOT TESTED: python3 is not installed")
	}
	return []string{"env", "PYTHONPATH=" + dir, "python3", filepath.Join(dir, "tests", "driver.py")}
}

// releasedTypeScript compiles a client with the compiler that it pins, and returns the command of its driver.
func releasedTypeScript(t *testing.T, dir string) []string {
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("NOT TESTED: npm is not installed")
	}
	const build = `npm ci --prefer-offline --ignore-scripts --no-audit --no-update-notifier
		node_modules/.bin/tsc --noCheck
		node_modules/.bin/tsc --noCheck -p test`
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", build)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the client: %v\n%s", err, out)
	}
	return []string{"node", filepath.Join(dir, "build", "driver.mjs")}
}
