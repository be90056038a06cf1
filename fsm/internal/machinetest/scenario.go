package machinetest

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var rewrite = flag.Bool("rewrite", false, "write the outputs of the scenarios anew; review the difference")

// A Scenario is a file of blocks: commands, a line `----`, their answers, an empty line. Each line is an entry;
// a line that begins with `+` belongs to the entry of the line before it. `at 5m` sets the clock. A word that
// is not a command of the machine is a query.
type Scenario struct {
	*testing.T
	// Machine applies the entries.
	Machine Machine
	// Twin is Machine as it was before the last entry, restored from a snapshot: both must give the same answer and
	// reach the same state.
	Twin Machine
	// Index is the index of the last entry.
	Index uint64
	// Now is the time of the next entry.
	Now time.Time
	// Command returns the command for the words of a line; nil means that the line is a query.
	Command func(a Args) *statev1.Command
	// Ask answers a query, with Printf.
	Ask func(a Args)
	// Describe returns everything in a result as text.
	Describe func(r machine.Result) string

	out strings.Builder
	// level is the feature level of the entries; 0 for the newest.
	level uint32
	// quiet is set by the line `quiet`. From there on, only refusals and the answers to queries are printed.
	quiet bool
}

// RunScenarios runs each file that matches the pattern as a subtest. The function setup sets the machines and the functions of the
// Scenario. With the flag -rewrite, the answers are written into the files instead of being compared.
func RunScenarios(t *testing.T, pattern string, setup func(*Scenario)) {
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios at %s: %v", pattern, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			s := &Scenario{T: t, Now: Base}
			setup(s)
			s.file(file)
		})
	}
}

func (s *Scenario) file(path string) {
	data, err := os.ReadFile(path)
	if err != nil {
		s.Fatal(err)
	}
	var got strings.Builder
	var block []string
	skipping := false
	line := 0
	for text := range strings.Lines(strings.TrimRight(string(data), "\n") + "\n") {
		line++
		text = strings.TrimSuffix(text, "\n")
		switch {
		case skipping:
			skipping = text != ""
			continue
		case text == "----":
			fmt.Fprintf(&got, "%s\n----\n%s\n", strings.Join(block, "\n"), s.block(block, path, line))
			block, skipping = nil, true
		default:
			block = append(block, text)
		}
	}
	if len(block) > 0 {
		s.Fatalf("%s: the last block has no ----", path)
	}
	want := got.String()
	if *rewrite {
		if err := os.WriteFile(path, []byte(strings.TrimRight(want, "\n")+"\n"), 0o644); err != nil {
			s.Fatal(err)
		}
		return
	}
	if strings.TrimRight(want, "\n") != strings.TrimRight(string(data), "\n") {
		s.Errorf("%s differs; with -rewrite it would be:\n%s", path, want)
	}
}

// block runs commands and returns their answers.
func (s *Scenario) block(lines []string, path string, end int) string {
	s.out.Reset()
	var entry []*statev1.Command
	flush := func() {
		if len(entry) > 0 {
			s.Entry(entry)
		}
		entry = nil
	}
	for i, text := range lines {
		if text == "" || strings.HasPrefix(text, "#") {
			continue
		}
		more := strings.HasPrefix(text, "+")
		a := Args{Scenario: s, At: fmt.Sprintf("%s:%d", path, end-len(lines)+i), Words: strings.Fields(strings.TrimPrefix(text, "+"))}
		if !more {
			flush()
		}
		if a.Word(0) == "at" {
			s.Now = Base.Add(a.Duration(a.Word(1)))
			continue
		}
		if a.Word(0) == "level" {
			s.level = uint32(a.Parse(a.Word(1)))
			continue
		}
		if a.Word(0) == "quiet" {
			s.quiet = true
			continue
		}
		if cmd := s.Command(a); cmd != nil {
			entry = append(entry, cmd)
		} else {
			flush()
			s.Ask(a)
		}
	}
	flush()
	return s.out.String()
}

// Printf adds a line to the answers of the current block.
func (s *Scenario) Printf(format string, values ...any) { fmt.Fprintf(&s.out, format+"\n", values...) }

// Entry applies commands to both copies. Besides the answers it checks that the copies stay the same and that a
// refused command changes nothing.
func (s *Scenario) Entry(cmds []*statev1.Command) {
	before := Body(s, s.Machine)
	if err := s.Twin.Restore(bytes.NewReader(Dump(s, s.Machine))); err != nil {
		s.Fatalf("restore before entry %d: %v", s.Index+1, err)
	}
	s.Index++
	data := Marshal(s, &statev1.Entry{FeatureLevel: cmp.Or(s.level, feature.Newest), TimeUnixNano: s.Now.UnixNano(), Commands: cmds})
	results, err := s.Machine.Apply(s.Index, data)
	again, errAgain := s.Twin.Apply(s.Index, data)
	if err != nil || errAgain != nil {
		s.Fatalf("entry %d: %v, %v", s.Index, err, errAgain)
	}
	if !reflect.DeepEqual(DescribeAll(results, s.Describe), DescribeAll(again, s.Describe)) || Hash(s, s.Machine) != Hash(s, s.Twin) {
		s.Errorf("entry %d: a restored copy answers %v instead of %v, or ends up in another state", s.Index, DescribeAll(again, s.Describe), DescribeAll(results, s.Describe))
	}
	if len(cmds) == 1 && results[0].Err != nil && Body(s, s.Machine) != before {
		s.Errorf("entry %d: the refused %T changed the state", s.Index, cmds[0].GetKind())
	}
	for _, r := range results {
		if r.Err != nil || !s.quiet {
			s.Printf("%s", s.Describe(r))
		}
	}
}

// DescribeAll returns the text that describe gives for each result.
func DescribeAll(results []machine.Result, describe func(machine.Result) string) []string {
	var lines []string
	for _, r := range results {
		lines = append(lines, describe(r))
	}
	return lines
}

// Describe returns the text for the results that both machines have: a refusal, and success without a value. Of any other result it
// names only the type.
func Describe(r machine.Result) string {
	if r.Err != nil {
		line := "refused " + strings.TrimPrefix(r.Err.Reason.String(), "REASON_") + ": " + r.Err.Message
		if r.Err.CurrentSeq != 0 {
			line += fmt.Sprintf(" [current_seq %d]", r.Err.CurrentSeq)
		}
		if !r.Err.NotApplied {
			line += " [may have been applied]"
		}
		return line
	}
	if r.Value == nil {
		return "done"
	}
	return fmt.Sprintf("%T?", r.Value)
}

// SpecText returns a version of a specification as scenarios print it, such as "order v1".
func SpecText(k machine.SpecKey) string { return fmt.Sprintf("%s v%d", k.Name, k.Version) }

// ModeText returns the mode of a model as scenarios print it, such as "sealed".
func ModeText(m typesv1.ModelMode) string {
	return strings.ToLower(strings.TrimPrefix(m.String(), "MODEL_MODE_"))
}
