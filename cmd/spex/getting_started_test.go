package main

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/testkit/long"
)

// machine matches the text that differs between two starts of a cluster.
var machine = regexp.MustCompile(`n(\d)-\w+ |127\.0\.0\.1:\d+`)

// shownLog matches the name and the lines of a log file that a page shows.
var shownLog = regexp.MustCompile("(?s)`(\\w+\\.log)` has:\n\n```json\n(.*?)```")

func TestGettingStarted(t *testing.T) {
	long.Only(t)
	followPage(t, "docs/getting-started.md", 15)
}

func TestSpecificationsPage(t *testing.T) {
	long.OnlyOnce(t)
	followPage(t, "docs/specifications.md", 7)
}

func TestModelsPage(t *testing.T) {
	long.OnlyOnce(t)
	followPage(t, "docs/models.md", 8)
}

func TestEventLogsPage(t *testing.T) {
	long.OnlyOnce(t)
	followPage(t, "docs/logs.md", 4)
}

func TestIngestPage(t *testing.T) {
	long.OnlyOnce(t)
	followPage(t, "docs/ingest.md", 6)
}

func TestREADME(t *testing.T) {
	long.OnlyOnce(t)
	followPage(t, "README.md", 3)
}

// followPage runs the commands of a page in their order against a cluster like that of spex dev, and
// compares their output with the page. A line of three dots on the page stands for any lines.
func followPage(t *testing.T, name string, minCommands int) {
	page, err := os.ReadFile("../../" + name)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, "docs", "examples"), os.DirFS("../../docs/examples")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	for _, m := range regexp.MustCompile("(?s)```yaml\n(name: (\\w+)\n.*?)```").FindAllStringSubmatch(string(page), -1) {
		if example := "docs/examples/" + m[2] + ".yaml"; bytes.Contains(page, []byte(example)) {
			if file, err := os.ReadFile(example); err != nil || !strings.HasSuffix(string(file), m[1]) {
				t.Errorf("%s is not what the page shows: %v", example, err)
			}
		} else if err := os.WriteFile(m[2]+".yaml", []byte(m[1]), 0o600); err != nil { // the reader of the page writes this file
			t.Fatal(err)
		}
	}
	for _, m := range shownLog.FindAllSubmatch(page, -1) {
		if err := os.WriteFile(string(m[1]), m[2], 0o600); err != nil {
			t.Fatal(err)
		}
	}
	sh, addresses := devShell(t, "--data-dir", "spex-data")
	followTranscripts(t, string(page), minCommands, func(command string) string {
		if strings.HasPrefix(command, "spex dev ") {
			return addresses
		}
		sh.run(t, fields(command)[1:]...)
		return sh.stdout.String() + sh.stderr.String()
	})
}

// followTranscripts gives each command of a page to outputOf, and compares the result with the page.
func followTranscripts(t *testing.T, page string, minCommands int, outputOf func(command string) string) {
	ran := 0
	for command, want := range transcripts(page) {
		ran++
		got := outputOf(command)
		if strings.HasPrefix(command, "spex dev ") {
			got = machine.ReplaceAllString(got, "$1")
			want = machine.ReplaceAllString(want, "$1")
		}
		if !elided(want, got) {
			t.Errorf("$ %s\nthe page has:\n%s\nthe command says:\n%s", command, want, got)
		}
	}
	if ran < minCommands {
		t.Errorf("only %d commands were found on the page", ran)
	}
}

// devShell runs spex dev on free ports until the test ends. It returns a shell for the cluster, and what the command
// has printed when the cluster is ready.
func devShell(t *testing.T, flags ...string) (*shell, string) {
	t.Helper()
	out, stdout := io.Pipe()
	a := &cli.App{Stdout: stdout, Stderr: t.Output(), Env: func(string) string { return "" }, Now: time.Now}
	ended := make(chan int, 1)
	go func() {
		defer stdout.Close()
		ended <- run(t.Context(), a, append([]string{"dev", "--listen", "127.0.0.1:0"}, flags...))
	}()
	t.Cleanup(func() {
		_, _ = io.Copy(io.Discard, out)
		if status := <-ended; status != cli.ExitOK {
			t.Errorf("spex dev: exit %d", status)
		}
	})
	printed := readUntilReady(t, out)
	return newShell(address(regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(printed))), printed
}

// readUntilReady reads the output of spex dev until the cluster is ready.
func readUntilReady(t *testing.T, out io.Reader) string {
	t.Helper()
	var printed string
	for lines := bufio.NewScanner(out); !strings.Contains(printed, "\n  data "); printed += lines.Text() + "\n" {
		if !lines.Scan() {
			t.Fatalf("spex dev ended after %q", printed)
		}
	}
	return printed
}

// transcripts returns the commands of a page, each with the output that the page shows.
func transcripts(page string) func(yield func(command, output string) bool) {
	return func(yield func(command, output string) bool) {
		for _, block := range regexp.MustCompile("(?s)```(\\w*)\n(.*?)```").FindAllStringSubmatch(page, -1) {
			for _, part := range strings.Split("\n"+block[2], "\n$ ")[1:] {
				command, output, _ := strings.Cut(part, "\n")
				if output != "" && !strings.HasSuffix(output, "\n") {
					output += "\n"
				}
				if !yield(command, output) {
					return
				}
			}
		}
	}
}

// elided reports whether got matches want, in which lines of three dots stand for any lines.
func elided(want, got string) bool {
	parts := strings.Split(want, "...\n")
	for i, part := range parts {
		parts[i] = regexp.QuoteMeta(part)
	}
	return regexp.MustCompile(`(?s)^` + strings.Join(parts, `(.*\n)?`) + `$`).MatchString(got)
}

// TestTranscriptsAreCompared checks the functions with which followPage reads a page.
func TestTranscriptsAreCompared(t *testing.T) {
	var found []string
	for command, output := range transcripts("text\n```\n$ a b\nout\n\n$ c\n```\n```\nno command\n```\n```go\nx\n```\n") {
		found = append(found, command+"|"+output)
	}
	if want := []string{"a b|out\n", "c|"}; !slices.Equal(found, want) {
		t.Errorf("got %q", found)
	}
	for _, tc := range []struct {
		want, got string
		same      bool
	}{
		{"a\n", "a\n", true}, {"a\n...\n", "a\nb\nc\n", true}, {"a\n...\nc\n", "a\nc\n", true}, {"a\n...\n", "a\n", true},
		{"a\n", "a\nb\n", false}, {"a\n...\nc\n", "a\nb\n", false}, {"a.\n", "ab\n", false}, {"", "a\n", false},
	} {
		if elided(tc.want, tc.got) != tc.same {
			t.Errorf("%q and %q", tc.want, tc.got)
		}
	}
}
