//go:build e2e && linux

package main

import (
	"cmp"
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"
)

// distDir returns the directory with the files that .ci/release has built.
func distDir(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("SPEX_DIST")
	if dir == "" {
		t.Skip("SPEX_DIST does not name the files of a release: run .ci/full release")
	}
	return dir
}

// outputIn runs a line of the shell in a directory.
func outputIn(t *testing.T, dir, line string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", line, "sh"}, args...)...)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", line, args, err, out)
	}
	return string(out)
}

// unpackArchive returns the directory that the archive has under its own name.
func unpackArchive(t *testing.T, archive string) string {
	t.Helper()
	dir := t.TempDir()
	name, zipped := strings.CutSuffix(filepath.Base(archive), ".zip")
	if zipped {
		outputIn(t, dir, `python3 -m zipfile -e "$1" .`, archive)
	} else {
		outputIn(t, dir, `tar -xzf "$1"`, archive)
	}
	return filepath.Join(dir, strings.TrimSuffix(name, ".tar.gz"))
}

func unpackNativeArchive(t *testing.T) string {
	t.Helper()
	return unpackArchive(t, filepath.Join(distDir(t), "spex_"+version+"_linux_"+runtime.GOARCH+".tar.gz"))
}

// checkCopy reports a file that is missing, or differs from its original.
func checkCopy(t *testing.T, original, copied string) {
	t.Helper()
	want, err := os.ReadFile(original)
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(copied)
	if err != nil || string(got) != string(want) {
		t.Errorf("%s is no copy of %s: %v", copied, original, err)
	}
}

func TestDistChecksums(t *testing.T) {
	got := outputIn(t, distDir(t), "sort SHA256SUMS")
	want := outputIn(t, distDir(t), "ls | grep -vx SHA256SUMS | xargs sha256sum | sort")
	if got != want {
		t.Errorf("SHA256SUMS has\n%s\nthe files have\n%s", got, want)
	}
}

func TestDistArchives(t *testing.T) {
	archives, err := filepath.Glob(filepath.Join(distDir(t), "spex_"+version+"_*"))
	if err != nil || len(archives) == 0 {
		t.Fatalf("there is no archive of %s: %v", version, err)
	}
	files := outputIn(t, "../..", "git ls-files --error-unmatch README.md CHANGELOG.md LICENSE SECURITY.md docs examples deploy sdk/elixir '*.proto'")
	for _, archive := range archives {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			dir := unpackArchive(t, archive)
			for file := range strings.SplitSeq(strings.TrimSpace(files), "\n") {
				checkCopy(t, filepath.Join("../..", file), filepath.Join(dir, file))
			}
			program := filepath.Join(dir, "spex")
			if strings.HasSuffix(archive, ".zip") {
				program += ".exe"
			}
			checkLicences(t, program, filepath.Join(dir, "licenses"))
		})
	}
}

// checkLicences compares a directory of licences with the modules that go version -m shows for the program.
func checkLicences(t *testing.T, program, dir string) {
	info, err := buildinfo.ReadFile(program)
	if err != nil || len(info.Deps) == 0 {
		t.Fatalf("%s names no modules: %v", program, err)
	}
	goroot := strings.TrimSpace(outputIn(t, ".", "go env GOROOT"))
	checkCopy(t, filepath.Join(goroot, "LICENSE"), filepath.Join(dir, "go", "LICENSE"))

	index := outputIn(t, dir, "cat README.txt")
	var modules []string
	for _, module := range info.Deps {
		modules = append(modules, module.Path)
		if !strings.Contains(index, "\n"+module.Path+" "+module.Version+" https://") {
			t.Errorf("README.txt does not say where to get %s %s", module.Path, module.Version)
		}
	}
	if !regexp.MustCompile(`\ngithub.com/hashicorp/raft .* MPL\n`).MatchString(index) {
		t.Error("README.txt does not mark Raft as MPL")
	}
	for line := range strings.Lines(outputIn(t, ".", `go list -m -f '{{.Path}} {{.Dir}}' "$@"`, modules...)) {
		module, source, _ := strings.Cut(strings.TrimSpace(line), " ")
		names := outputIn(t, source, `find * -type f ! -name '*.go' | grep -iE '^[^/]*(licen[cs]e|copying|notice)'`)
		for name := range strings.FieldsSeq(names) {
			checkCopy(t, filepath.Join(source, name), filepath.Join(dir, module, name))
		}
	}
}

func TestDistHasOneVersion(t *testing.T) {
	dir := unpackNativeArchive(t)
	number := strings.TrimPrefix(version, "v")
	outputIn(t, distDir(t), `python3 -m zipfile -e spex_client-*.whl "$1/wheel"`, dir)
	image := cmp.Or(os.Getenv("IMAGE"), "spex")
	python := strings.NewReplacer("-alpha.", "a", "-beta.", "b", "-rc.", "rc").Replace(number)
	for line, want := range map[string]string{
		`"$1/spex" version`:                                  "spex " + version + " ",
		`helm show chart spex-*.tgz`:                         "\nversion: " + number + "\n",
		`helm template spex-*.tgz | grep image: | tr -d '"'`: "image: " + image + ":" + number + "\n",
		`tar -xzOf spexio-client-*.tgz package/package.json`: `"version": "` + number + `"`,
		`tar -xzOf *-elixir.tar.gz spex_client/mix.exs`:      `version: "` + number + `"`,
		`cat "$1"/wheel/*.dist-info/METADATA`:                "\nVersion: " + python + "\n",
	} {
		got := outputIn(t, distDir(t), line, dir)
		if !strings.Contains(got, want) {
			t.Errorf("%s does not print %q:\n%s", line, want, got)
		}
	}
}

// TestDistGettingStarted follows the archive's own page, with only the archive in the path. It needs the ports of spex dev.
func TestDistGettingStarted(t *testing.T) {
	dir := unpackNativeArchive(t)
	env := []string{"PATH=" + dir, "HOME=" + t.TempDir()}
	followTranscripts(t, outputIn(t, dir, "cat docs/getting-started.md"), 15, func(command string) string {
		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", "exec "+command)
		cmd.Dir, cmd.Env = dir, env
		if strings.HasPrefix(command, "spex dev ") {
			return startDevProcess(t, cmd)
		}
		out, _ := cmd.CombinedOutput() // the page also shows commands that end with status 1
		return string(out)
	})
}

// startDevProcess runs spex dev until the test ends. It returns what the command has printed when the cluster is ready.
func startDevProcess(t *testing.T, cmd *exec.Cmd) string {
	cmd.Stderr = t.Output()
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = time.Minute
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait() // ProcessState has the outcome
		if !cmd.ProcessState.Success() {
			t.Errorf("spex dev after Ctrl-C: %s", cmd.ProcessState)
		}
	})
	return readUntilReady(t, out)
}
