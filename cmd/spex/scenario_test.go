package main

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
)

var update = flag.Bool("update", false, "rewrite the golden files")

func TestMain(m *testing.M) {
	long.DiskInMemory()
	debug.SetGCPercent(400) // the heap is small, and each command leaves much garbage
	// A probe of memberlist outlives Shutdown, which neither ends nor awaits it: it waits for a response until its interval is over.
	// That is a second or more, and goleak waits for less. The goroutine that starts probes is still reported if it stays.
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// shell runs commands in process.
type shell struct {
	env   map[string]string
	stdin string
	tty   bool
	// person makes stdin and stderr terminals, so that commands can ask.
	person bool
	ticks  atomic.Int64
	stdout bytes.Buffer
	stderr bytes.Buffer
}

// newShell returns a shell for a server, or for commands that need none if that is nil.
func newShell(at interface{ Addr() string }) *shell {
	s := &shell{env: map[string]string{}}
	if at != nil {
		s.env["SPEX_ADDR"] = at.Addr()
	}
	return s
}

// run runs one command line and returns its exit status; the streams are in stdout and stderr.
func (s *shell) run(t *testing.T, args ...string) int {
	t.Helper()
	s.stdout.Reset()
	s.stderr.Reset()
	a := &cli.App{
		Stdin:     strings.NewReader(s.stdin),
		Stdout:    &s.stdout,
		Stderr:    &s.stderr,
		Env:       func(key string) string { return s.env[key] },
		StdoutTTY: s.tty,
		StdinTTY:  s.person,
		StderrTTY: s.person,
		// Each call returns a time half a second later than the one before.
		Now: func() time.Time { return time.Unix(0, s.ticks.Add(1)*int64(500*time.Millisecond)) },
	}
	status := run(t.Context(), a, args)
	checkNoReservedNames(t, args, s.stdout.String())
	checkNoReservedNames(t, args, s.stderr.String())
	return status
}

// fields splits a command line at spaces, with single quotes as in a shell.
func fields(line string) []string {
	var out []string
	var word strings.Builder
	quoted, open := false, false
	for _, r := range line {
		switch {
		case r == '\'':
			quoted, open = !quoted, true
		case r == ' ' && !quoted:
			if open {
				out = append(out, word.String())
			}
			word.Reset()
			open = false
		default:
			word.WriteRune(r)
			open = true
		}
	}
	if open {
		out = append(out, word.String())
	}
	return out
}

// TestScenarios runs the command lines of testdata/scenarios and compares what
// they print with what the files say. Lines beginning with $ are commands, with #
// remarks; everything else is output. -update rewrites the files. Each file has a real
// server of its own; see scenario.runLine for the commands.
func TestScenarios(t *testing.T) {
	files, err := filepath.Glob("testdata/scenarios/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	inputs, err := filepath.Abs("testdata/files")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		file, err := filepath.Abs(file)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			dir := t.TempDir()
			if err := os.CopyFS(dir, os.DirFS(inputs)); err != nil {
				t.Fatal(err)
			}
			t.Chdir(dir)
			got := play(t, string(want))
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if got != string(want) {
				t.Errorf("output differs (run with -update and look at the difference):\n%s", firstDifference(string(want), got))
			}
		})
	}
}

// scenario is one file of commands while it runs.
type scenario struct {
	sh     *shell
	server *server.Server
	clock  *serverClock
	// fake is nil until a command needs it.
	fake *fakeCluster
	// page is the last token of a page that a command has printed.
	page string
}

// play runs a scenario and returns its transcript.
func play(t *testing.T, script string) string {
	t.Helper()
	clock := newServerClock(serverEpoch)
	s := &scenario{server: startServerOn(t, clock), clock: clock}
	s.sh = newShell(s.server)
	var out strings.Builder
	for _, line := range strings.Split(script, "\n") {
		switch {
		case strings.HasPrefix(line, "#"):
			if out.Len() > 0 && !strings.HasSuffix(out.String(), "\n\n") {
				out.WriteString("\n")
			}
			fmt.Fprintln(&out, line)
		case strings.HasPrefix(line, "$ "):
			fmt.Fprintln(&out, line)
			out.WriteString(s.mask(s.runLine(t, line[2:])))
		}
	}
	return out.String()
}

var (
	scenarioMark = regexp.MustCompile(`(?m)^[#$]`)
	// serverTime and serverTimeJSON match the hour that begins at serverEpoch.
	serverTime     = regexp.MustCompile(`(2026-02-03 04):\d\d:\d\d(\.\d{3})?Z`)
	serverTimeJSON = regexp.MustCompile(`(2026-02-03T04):\d\d:\d\d(\.\d+)?Z`)
	// logIndex matches places in a log, which also has entries that the server makes by itself. A token of a page
	// contains one.
	logIndex  = regexp.MustCompile(`("index": |"catalog_index": |"incarnation": |stale, at index )[1-9]\d*`)
	pageToken = regexp.MustCompile(`(?:Older steps: .* --page |"next_page": ")([\w-]+)`)
	// shardModel matches the version of the model that the shard of a step had, which follows that of the catalog.
	shardModel = regexp.MustCompile(`("model_version": )\d+(,\n  "shard")`)
)

// mask hides what differs between two runs. Times in tables keep their width.
func (s *scenario) mask(out string) string {
	out = serverTime.ReplaceAllStringFunc(out, func(at string) string {
		return "2026-02-03 04:mm:ss.fff"[:len(at)-1] + "Z"
	})
	out = serverTimeJSON.ReplaceAllString(out, "$1:mm:ssZ")
	out = logIndex.ReplaceAllString(out, "${1}INDEX")
	out = shardModel.ReplaceAllString(out, "${1}VERSION$2")
	if m := pageToken.FindStringSubmatch(out); m != nil {
		s.page = m[1]
		out = strings.ReplaceAll(out, s.page, "PAGE")
	}
	return strings.ReplaceAll(out, s.server.NodeID(), "n1-ID")
}

// runLine runs one command of a scenario:
//
//	spex ARG...     the program; the argument PAGE stands for the last token of a page
//	cat FILE        prints a file
//	pause           lets the time pass that a new finding needs to settle
//	fault NAME      from here on, calls reach the server through that fault, or directly for "none"
//	fake SITUATION  from here on, calls reach a fakeCluster, which is put into that situation
func (s *scenario) runLine(t *testing.T, line string) string {
	t.Helper()
	sh, args := s.sh, fields(line)
	switch args[0] {
	case "cat":
		data, err := os.ReadFile(args[1])
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	case "spex":
		if i := slices.Index(args, "PAGE"); i >= 0 {
			args[i] = s.page
		}
		code := sh.run(t, args[1:]...)
		settle(t, s.server)
		var out strings.Builder
		// Output that begins like a command or a remark gets a backslash.
		out.WriteString(scenarioMark.ReplaceAllString(sh.stdout.String(), `\$0`))
		for _, l := range strings.SplitAfter(sh.stderr.String(), "\n") {
			if l != "" {
				out.WriteString("2> " + l)
			}
		}
		if code != 0 {
			fmt.Fprintf(&out, "exit %d\n", code)
		}
		return out.String()
	case "pause":
		s.clock.skipQuiet()
		return ""
	case "fault":
		sh.env["SPEX_ADDR"] = s.faultyAddr(t, args[1])
		return ""
	case "fake":
		if s.fake == nil {
			s.fake = startFake(t)
		}
		s.fake.command(t, args[1])
		sh.env["SPEX_ADDR"] = s.fake.Addr()
		return ""
	}
	t.Fatalf("unknown command %q", line)
	return ""
}

// faultyAddr returns an address at which the server has the named fault.
func (s *scenario) faultyAddr(t *testing.T, name string) string {
	t.Helper()
	if name == "none" {
		return s.server.Addr()
	}
	f := map[string]fault{"silent-shard": silentShard(), "pending-twice": slowJudge(2), "short-pages": shortPages, "rejects-new": rejectsNew}[name]
	if f == nil {
		t.Fatalf("unknown fault %q", name)
	}
	return withFault(t, s.server, f).Addr()
}

// firstDifference shows the first lines that differ.
func firstDifference(want, got string) string {
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	for i := range max(len(w), len(g)) {
		var a, b string
		if i < len(w) {
			a = w[i]
		}
		if i < len(g) {
			b = g[i]
		}
		if a != b {
			return fmt.Sprintf("line %d\nwant %s\ngot  %s", i+1, a, b)
		}
	}
	return "no line differs"
}
