//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const behaviourDir = "testdata/behaviour"

// TestReleasedBehaviour plays the same scripts against the last release and this build, and compares the answers.
// testdata/behaviour/README.md describes the scripts.
func TestReleasedBehaviour(t *testing.T) {
	release := releasedProgram(t)
	t.Parallel()
	scripts, _ := filepath.Glob(behaviourDir + "/scripts/*.txt") // the pattern is valid
	announced := announcedDifferences(t)

	// The scripts mostly wait, so all run at once.
	outcomes := make([]*scriptOutcome, len(scripts))
	var all sync.WaitGroup
	for i, script := range scripts {
		all.Go(func() {
			t.Run(strings.TrimSuffix(filepath.Base(script), ".txt"), func(t *testing.T) {
				outcomes[i] = compareScript(t, script, release)
				for _, difference := range outcomes[i].differences {
					if !slices.Contains(announced, difference) {
						t.Errorf("differs from the release:\n%s", difference)
					}
				}
			})
		})
	}
	all.Wait()

	var differences, succeeded []string
	for _, o := range outcomes {
		if o == nil {
			return // the script has broken off, or -run has left it out
		}
		differences = append(differences, o.differences...)
		succeeded = append(succeeded, o.succeeded...)
	}
	for _, entry := range announced {
		if !slices.Contains(differences, entry) {
			t.Errorf("differences.txt names a difference that does not occur:\n%s", entry)
		}
	}
	checkCasesCover(t, release, succeeded)
}

type scriptOutcome struct {
	differences []string
	// succeeded has the first lines of the cases that the release did not refuse.
	succeeded []string
}

// compareScript plays a script on a fresh server of each program.
func compareScript(t *testing.T, script, release string) *scriptOutcome {
	cases := readParagraphs(t, script)
	old, built := startPlayer(t, release), startPlayer(t, binary)
	old.awaitServer()
	built.awaitServer()
	outcome := &scriptOutcome{}
	for _, c := range cases {
		var was, is reply
		var oldErr, builtErr error
		var both sync.WaitGroup
		both.Go(func() { was, oldErr = old.play(c) })
		both.Go(func() { is, builtErr = built.play(c) })
		both.Wait()
		if oldErr != nil || builtErr != nil {
			t.Errorf("%s\nthe release: %v\nthis build: %v", c.head, oldErr, builtErr)
			continue
		}
		if os.Getenv("SPEX_E2E_ANSWERS") != "" {
			t.Logf("%s\n%s %s %s", c.head, was.status, jsonText(was.body), was.stderr)
		}
		if was.succeeded {
			outcome.succeeded = append(outcome.succeeded, c.head)
		}
		for _, change := range compareReplies(was, is, c.options("varies")) {
			outcome.differences = append(outcome.differences, filepath.Base(script)+" | "+c.head+" | "+change)
		}
	}
	return outcome
}

// announcedDifferences reads differences.txt, and checks that the newest version in the changelog has the words that it quotes.
func announcedDifferences(t *testing.T) (differences []string) {
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	_, versions, _ := strings.Cut(string(changelog), "\n## ")
	newest, _, _ := strings.Cut(versions, "\n## ")
	notes := strings.Join(strings.Fields(newest), " ")
	for _, entry := range readParagraphs(t, behaviourDir+"/differences.txt") {
		if !strings.Contains(notes, entry.head) {
			t.Errorf("differences.txt quotes words that the newest version in CHANGELOG.md lacks: %s", entry.head)
		}
		if len(entry.lines) == 0 {
			t.Errorf("differences.txt names no difference for: %s", entry.head)
		}
		differences = append(differences, entry.lines...)
	}
	return differences
}

// A paragraph is a line, and the lines after it that are indented by two spaces.
type paragraph struct {
	head  string
	lines []string
}

// options returns what follows a keyword in each line that begins with it.
func (p paragraph) options(keyword string) (values []string) {
	for _, line := range p.lines {
		if value, ok := strings.CutPrefix(line, keyword+" "); ok {
			values = append(values, value)
		}
	}
	return values
}

// readParagraphs leaves out empty lines, and lines that begin with #.
func readParagraphs(t *testing.T, path string) (list []paragraph) {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		rest, indented := strings.CutPrefix(line, "  ")
		switch {
		case line == "", line[0] == '#':
		case indented && len(list) > 0:
			last := &list[len(list)-1]
			last.lines = append(last.lines, rest)
		default:
			list = append(list, paragraph{head: line})
		}
	}
	return list
}
