package compare

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/lts/hml"
	"github.com/spexio/spex/internal/lts/ltsfile"
	"github.com/spexio/spex/internal/sys/safefile"
	"github.com/spexio/spex/internal/text/steptext"
)

// NewLTSCommand returns the command spex lts.
func NewLTSCommand(a *cli.App) *cobra.Command {
	var drawn systemOptions
	draw := view.NewSystemDrawCommand(a, func(path string) (*lts.System, error) {
		f, err := loadSystem(a, path, drawn)
		if err != nil {
			return nil, err
		}
		return f.System, nil
	})
	systemFlags(draw, &drawn)
	return cli.GroupCommand(&cobra.Command{
		Use:   "lts COMMAND",
		Short: "Inspect, convert and minimise transition systems",
		Long: `Inspect, convert and minimise labelled transition systems in files of any kind:
` + systemFormats + ` (a specification). No cluster is needed.`,
	}, newLTSInfoCommand(a), newLTSConvertCommand(a), newLTSMinimizeCommand(a), newLTSDotCommand(a), draw)
}

// ltsInfoJSON describes one transition system.
type ltsInfoJSON struct {
	File          string   `json:"file"`
	States        int      `json:"states"`               // the number of states
	Transitions   int      `json:"transitions"`          // the number of transitions
	Actions       []string `json:"actions"`              // the visible actions
	Internal      int      `json:"internal_transitions"` // how many transitions are internal
	Initial       string   `json:"initial_state"`        // its name, or its number
	Reachable     int      `json:"reachable_states"`     // how many states are reachable
	Deadlocks     int      `json:"deadlocks"`            // reachable states without transitions
	Deterministic bool     `json:"deterministic"`        // no reachable state has an internal step, or two steps with one action
	Divergent     int      `json:"divergent_states"`     // reachable states on a loop of internal steps
	Classes       int      `json:"branching_classes"`    // states of the smallest branching bisimilar system
}

func newLTSInfoCommand(a *cli.App) *cobra.Command {
	var systems systemOptions
	cmd := &cobra.Command{
		Use:   "info FILE...",
		Short: "Describe transition systems: size, actions, deadlocks, internal loops",
		Long: `Describe transition systems. The counts of deadlocks, of states on internal loops and of
classes (of branching bisimilarity) cover the reachable states.`,
		Example: "  spex lts info order.yaml order.spex",
		Args:    cli.SomeArgs("FILE"),
		RunE: func(_ *cobra.Command, args []string) error {
			infos := []ltsInfoJSON{}
			for _, path := range args {
				f, err := loadSystem(a, path, systems)
				if err != nil {
					return err
				}
				infos = append(infos, describeSystem(f))
			}
			return a.Emit(infos, func(w io.Writer, p cli.Painter) { drawInfos(w, p, infos) })
		},
	}
	systemFlags(cmd, &systems)
	return cmd
}

func describeSystem(f *systemFile) ltsInfoJSON {
	l := f.LTS
	out := ltsInfoJSON{
		File: f.path, States: l.States(), Transitions: l.Transitions(), Actions: []string{}, Initial: f.StateName(l.Initial()), Deterministic: true,
	}
	seen := make([]bool, f.Alphabet.Len())
	reachable := l.Reachable(l.Initial())
	minimal, _ := lts.Minimize(l, lts.Branching)
	out.Classes = minimal.States()
	for s := range lts.State(l.States()) {
		steps := l.Steps(s)
		for i, step := range steps {
			seen[step.Label] = true
			if step.Label == lts.Tau {
				out.Internal++
			}
			if reachable[s] && (step.Label == lts.Tau || i > 0 && steps[i-1].Label == step.Label) {
				out.Deterministic = false
			}
		}
		if reachable[s] {
			out.Reachable++
			if len(steps) == 0 {
				out.Deadlocks++
			}
		}
	}
	for s, divergent := range l.Divergent() {
		if divergent && reachable[s] {
			out.Divergent++
		}
	}
	for label := lts.Tau + 1; int(label) < len(seen); label++ {
		if seen[label] {
			out.Actions = append(out.Actions, f.Alphabet.Name(label))
		}
	}
	return out
}

func drawInfos(w io.Writer, p cli.Painter, infos []ltsInfoJSON) {
	t := cli.NewTable("FILE", "STATES", "REACHABLE", "TRANSITIONS", "INTERNAL", "ACTIONS", "DEADLOCKS", "CLASSES", "INITIAL", "NOTES")
	for _, i := range infos {
		notes := "deterministic"
		if !i.Deterministic {
			notes = "nondeterministic"
		}
		if i.Divergent > 0 {
			notes += fmt.Sprintf(", %s on internal loops", cli.Plural(i.Divergent, "state"))
		}
		t.Row(i.File, i.States, i.Reachable, i.Transitions, i.Internal, len(i.Actions), i.Deadlocks, i.Classes, i.Initial, notes)
	}
	t.Write(w, p)
}

// mcrl2Tau is the name of the internal action in files for the mCRL2 toolset.
const mcrl2Tau = "tau"

// outputFlags are the flags for the format of a written system.
type outputFlags struct {
	to          string
	tauOut      string
	identifiers bool
}

func (f *outputFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.to, "to", "", "`format` of the result: aut, dot, mermaid, json or yaml (default by the name of the file)")
	cmd.Flags().StringVar(&f.tauOut, "tau-out", "", "`name` of the internal action in the result: tau for mCRL2 (default i)")
	cmd.Flags().BoolVar(&f.identifiers, "identifiers", false, "write actions as identifiers, with the names that formulas for mCRL2 have")
}

// write writes the system from the file source to standard output, or atomically to a file.
func (f *outputFlags) write(a *cli.App, source, path string, s *lts.System) error {
	if f.identifiers {
		s = renamed(s, hml.Identifier)
	}
	if f.wantsSpec(path) {
		return writeSpec(a, source, path, s)
	}
	format, known := ltsfile.FormatOf(path)
	if f.to != "" {
		var err error
		if format, err = ltsfile.ParseFormat(f.to); err != nil {
			return cli.Usagef("--to: %v, yaml", err)
		}
	} else if !known && path == inputs.Stdio {
		format = ltsfile.AUT
	} else if !known {
		return cli.Usagef("%s: the name does not show the format: end it in .aut, .dot, .mmd, .json or .yaml, or give --to", path)
	}
	fill := func(w io.Writer) error {
		// mCRL2 calls the internal action tau, and knows no escapes.
		err := ltsfile.Write(w, s, format, ltsfile.WriteOptions{Tau: f.tauOut, NoEscapes: f.tauOut == mcrl2Tau})
		switch {
		case errors.Is(err, ltsfile.ErrInternalName):
			err = fmt.Errorf("%w: 'spex lts convert --tau-out NAME' sets it", err)
		case errors.Is(err, ltsfile.ErrEscape):
			err = fmt.Errorf("%w, as mCRL2 reads it: give --identifiers, or write the file for Spex, without --tau-out %s", err, mcrl2Tau)
		}
		return err
	}
	if path == inputs.Stdio {
		return a.WriteDocument(fill)
	}
	return safefile.Write(path, 0o644, fill)
}

// renamed returns a system whose visible actions have other names.
func renamed(s *lts.System, name func(action string) string) *lts.System {
	out := *s
	out.Alphabet = &lts.Alphabet{}
	for label := lts.Tau + 1; int(label) < s.Alphabet.Len(); label++ {
		out.Alphabet.Intern(name(s.Alphabet.Name(label)))
	}
	return &out
}

func newLTSConvertCommand(a *cli.App) *cobra.Command {
	var systems systemOptions
	var out outputFlags
	cmd := &cobra.Command{
		Use:   "convert IN OUT",
		Short: "Write a transition system in another format",
		Long: `Write a transition system in another format. OUT is a file, or - for standard output.
As YAML it is a specification that is named after IN, and has only the transitions.

The mCRL2 toolset reads .aut files that are written with --tau-out tau. To check formulas on
them, give --identifiers too. Such a file does not declare its actions: copy the comment
"% act ...;" of the formula, without the %, into actions.mcrl2, and run

  lts2pbes --data=actions.mcrl2 --formula=formula.mcf order.aut | pbes2bool

All commands read a Mermaid state diagram like this:

  a --> b : pay            a transition. The whole label is the action, including a
                           [condition] or an / effect. <br/> is a space; i and tau are internal
  a --> b                  the action is named after the target, b
  [*] --> a                the initial state. A label here is not an action
  a --> [*] : delete       a transition to a state called [*]. Without a label there is none
  state "on hold" as held  the state is called "on hold"
  held : waits for stock   only a description: the state is called held
  state c <<choice>>       not a state: an arrow into it continues along each branch. The first
                           label on the way is the action, and conditions are not checked
  state open { ... }       not a state: it stands for the states in its braces. An arrow into
                           it continues from its own [*]
  open --> b : cancel      a transition from each state in open that has no cancel of its own
  open --> b               continues the arrows to the [*] in open; if there are none, it leaves
                           each state. Without such a line, an action to that [*] leads to a
                           state called "open [*]"

Notes, styles, directions, comments, directives and front matter are ignored. Spex refuses
forks, joins and concurrent regions, because an instance is in one state at a time. It also
refuses several initial states, an arrow into braces without "[*] -->", a state in the braces
of two unrelated states, and a second diagram in the file. 'spex spec lint' names the lines
that you may have meant differently.`,
		Example: "  spex lts convert order.yaml order.mmd\n  spex lts convert order.mmd order.yaml\n  spex lts convert order.spex - --to dot\n  spex lts convert order.yaml order.aut --tau-out tau --identifiers",
		Args:    cli.ExactArgs("IN", "OUT"),
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := loadSystem(a, args[0], systems)
			if err != nil {
				return err
			}
			return out.write(a, args[0], args[1], f.System)
		},
	}
	systemFlags(cmd, &systems)
	out.add(cmd)
	return cmd
}

func newLTSMinimizeCommand(a *cli.App) *cobra.Command {
	e := equivalenceValue(lts.Branching)
	var systems systemOptions
	var out outputFlags
	path := inputs.Stdio
	cmd := &cobra.Command{
		Use:   "minimize FILE",
		Short: "Write the smallest transition system that is equivalent to a given one",
		Long: `Write the smallest transition system that is equivalent to the one in FILE, without
unreachable states. Each state has the name of one of the states that it stands for.

The equivalence is one of strong, dpbranching and branching.`,
		Example: "  spex lts minimize model.aut --out small.aut\n  spex lts minimize order.spex -e strong --to dot",
		Args:    cli.ExactArgs("FILE"),
		RunE: func(_ *cobra.Command, args []string) error {
			if lts.Equivalence(e) > lts.Branching {
				return cli.Usagef("-e %s: use strong, dpbranching or branching", lts.Equivalence(e))
			}
			f, err := loadSystem(a, args[0], systems)
			if err != nil {
				return err
			}
			small := minimizeSystem(f.System, lts.Equivalence(e))
			if err := out.write(a, args[0], path, small); err != nil {
				return err
			}
			a.Notef("%s: %s and %s, from %d and %d", args[0], cli.Plural(small.LTS.States(), "state"), cli.Plural(small.LTS.Transitions(), "transition"),
				f.LTS.States(), f.LTS.Transitions())
			return nil
		},
	}
	cmd.Flags().VarP(&e, "equivalence", "e", "the equivalence to keep")
	cmd.Flags().StringVar(&path, "out", inputs.Stdio, "`file` to write, - for standard output")
	systemFlags(cmd, &systems)
	out.add(cmd)
	return cmd
}

// minimizeSystem returns the smallest equivalent system. Each of its states has the name of the first
// original state that it stands for.
func minimizeSystem(s *lts.System, e lts.Equivalence) *lts.System {
	small, of := lts.Minimize(s.LTS, e)
	out := &lts.System{LTS: small, Alphabet: s.Alphabet}
	if len(s.States) == 0 {
		return out
	}
	out.States = make([]string, small.States())
	for state := len(of) - 1; state >= 0; state-- {
		if of[state] >= 0 {
			out.States[of[state]] = s.StateName(lts.State(state))
		}
	}
	return out
}

func newLTSDotCommand(a *cli.App) *cobra.Command {
	var systems systemOptions
	cmd := &cobra.Command{
		Use:     "dot FILE",
		Short:   "Draw a transition system: print it for Graphviz",
		Example: "  spex lts dot order.yaml | dot -Tsvg > order.svg",
		Args:    cli.ExactArgs("FILE"),
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := loadSystem(a, args[0], systems)
			if err != nil {
				return err
			}
			out := outputFlags{to: string(ltsfile.DOT), tauOut: steptext.Cell(f.internal)}
			return out.write(a, args[0], inputs.Stdio, renamed(f.System, steptext.Cell))
		},
	}
	systemFlags(cmd, &systems)
	return cmd
}

// wantsSpec reports whether the result for a path is a specification in YAML.
func (f *outputFlags) wantsSpec(path string) bool {
	ext := strings.ToLower(filepath.Ext(path))
	return strings.EqualFold(f.to, "yaml") || f.to == "" && (ext == ".yaml" || ext == ".yml")
}

// writeSpec writes the system from the file source as a specification.
func writeSpec(a *cli.App, source, path string, system *lts.System) error {
	s, err := inputs.SpecOfSystem(source, system)
	if err != nil {
		return err
	}
	s.ModelByDefault = true
	text, err := s.YAML()
	if err != nil {
		return err
	}
	if path == inputs.Stdio {
		return a.WriteDocument(func(w io.Writer) error { _, err := w.Write(text); return err })
	}
	return safefile.WriteFile(path, text, 0o644)
}
