package spec

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/sys/atomicfile"
	"github.com/spexio/spex/internal/verdict/amend"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	"github.com/spexio/spex/internal/verdict/specfile"
	"github.com/spexio/spex/lts/ltsfile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

type amendFlags struct {
	dryRun, widen bool
	version       uint64
}

func newSpecAmendCommand(a *cli.App) *cobra.Command {
	var flags amendFlags
	cmd := &cobra.Command{
		Use:   "amend FILE...",
		Short: "Write the transitions that were accepted into the files of their specifications",
		Long: `Write the transitions that were accepted, by 'spex model accept' or in the web UI, into
the YAML file of their specification. Each goes to the end of its list, in the notation of
that list, below a comment with its owner and reason. The rest of the file stays as it is.
Nothing changes in the cluster until 'spex spec apply'.

The command names the acceptances that it leaves out: those that expire, those whose
states or actions the file has lost since it was applied, and those with which the file
would lose a transition, or allow more than was accepted. That can happen with "*" and with
parts; --widen writes these too, and lists what else they allow. Accept an expiring
transition again without --expires. If nothing in the file leads to its first state, accept
that step too. Add by hand a step that begins an instance, has no action, or has a learned
state that the file lacks. The exit status is 0 even if something is left out.

A step that keeps its state gets a line with in, if its action has such a line or the state
is terminal. JSON gets no comments. A second run adds nothing. Before it replaces a file, the
command checks that the result is the old specification with these transitions.`,
		Example: "  spex spec amend order.yaml && spex spec apply order.yaml",
		Args:    cli.SomeArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, file := range args {
				if format, _ := ltsfile.FormatOf(file); file == "-" || format == ltsfile.Mermaid {
					return cli.Usagef("%s is not a YAML file: 'spex spec get NAME > NAME.yaml' writes one", file)
				}
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				out := []amendedJSON{}
				var failure error
				for _, file := range args {
					one, err := flags.amend(cmd.Context(), a, c, file)
					if failure = err; err != nil {
						break
					}
					out = append(out, one)
				}
				return errors.Join(failure, a.Emit(out, func(w io.Writer, p cli.Painter) {
					for _, one := range out {
						one.draw(w, p)
					}
				}))
			})
		},
	}
	cmd.Flags().BoolVar(&flags.dryRun, "dry-run", false, "write nothing, and show what would be added")
	cmd.Flags().BoolVar(&flags.widen, "widen", false, `also add transitions with which "*" or parts allow more than was accepted`)
	cmd.Flags().Uint64Var(&flags.version, "spec-version", 0, "take the acceptances of this version (default: the newest)")
	return cmd
}

// amendedJSON is one element of the answer of spec amend.
type amendedJSON struct {
	File     string                `json:"file"`
	Name     string                `json:"name"`     // the name of the specification
	Version  uint64                `json:"version"`  // the version whose acceptances were read
	Written  bool                  `json:"written"`  // the file was changed; never with `--dry-run`
	Differed bool                  `json:"differed"` // the file did not mean the same as that version before
	Present  int                   `json:"present"`  // the number of accepted transitions that the file had already
	Added    []acceptanceJSON      `json:"added"`    // the accepted transitions that it gets
	Implied  []view.TransitionJSON `json:"implied"`  // what it then allows besides these
	Omitted  []acceptanceJSON      `json:"omitted"`  // those that it does not get
	Warnings []string              `json:"warnings"` // the warnings of `spex spec lint` that are new
}

// acceptanceJSON is an accepted transition.
type acceptanceJSON struct {
	Transition view.TransitionJSON `json:"transition"`    // what was accepted
	Owner      string              `json:"owner"`         // who is responsible
	Reason     string              `json:"reason"`        // why it was accepted
	Why        string              `json:"why,omitempty"` // why the file does not get it; absent if it does
}

func (f amendFlags) amend(ctx context.Context, a *cli.App, c *client.Client, file string) (out amendedJSON, err error) {
	_, data, err := inputs.ReadSpecDocument(a, file)
	if err != nil {
		return out, err
	}
	s, err := compile.Parse(file, data)
	if err != nil {
		return out, err
	}
	applied, err := readApplied(ctx, c, s.Name, f.version)
	if err != nil {
		return out, fmt.Errorf("%s: %w", file, err)
	}
	out = amendedJSON{
		File: file, Name: s.Name, Version: applied.version, Differed: !proto.Equal(s.Proto(), applied.spec.Proto()),
		Added: []acceptanceJSON{}, Omitted: []acceptanceJSON{},
	}
	var lacking []acceptanceJSON
	var additions []amend.Addition
	inFile := namesOf(s)
	for _, e := range applied.acceptances {
		t := transitionOf(e.GetTransition())
		if inFile.transitions[t] {
			out.Present++
			continue
		}
		why := applied.obstacle(e, inFile)
		if lacking = append(lacking, acceptanceJSON{view.TransitionToJSON(e.GetTransition()), e.GetOwner(), e.GetReason(), why}); why == "" {
			additions = append(additions, amend.Addition{Transition: t, Comment: fmt.Sprintf("Accepted by %s on %s: %s", e.GetOwner(), e.GetTime().AsTime().Format(time.DateOnly), e.GetReason())})
		}
	}
	res, err := amend.Add(file, data, additions, f.widen)
	if err != nil {
		return out, err
	}
	for _, e := range lacking {
		if e.Why = cmp.Or(e.Why, res.Omitted[spec.Transition{From: e.Transition.From, Action: e.Transition.Action, To: e.Transition.To}]); e.Why == "" {
			out.Added = append(out.Added, e)
		} else {
			out.Omitted = append(out.Omitted, e)
		}
	}
	out.Implied = cli.MapSlice(res.Implied, func(t spec.Transition) view.TransitionJSON {
		return view.TransitionJSON{From: t.From, Action: t.Action, To: t.To}
	})
	before := compile.Warnings(s)
	out.Warnings = slices.DeleteFunc(compile.Warnings(res.Spec), func(w string) bool { return slices.Contains(before, w) })
	if out.Written = len(out.Added) > 0 && !f.dryRun; out.Written {
		err = replaceFile(file, data, res.Document)
	}
	return out, err
}

// replaceFile replaces the content of a file, or of the one that it links to, unless somebody has changed it meanwhile.
func replaceFile(file string, old, next []byte) error {
	path, err := filepath.EvalSymlinks(file)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Mode().Perm()&0o200 == 0 {
		return fmt.Errorf("%s is read-only, or not a regular file: make it writable, or amend a copy", file)
	}
	if now, err := specfile.Read(path); err != nil || !bytes.Equal(now, old) {
		return cmp.Or(err, fmt.Errorf("%s was changed meanwhile, so nothing is written: run the command again", file))
	}
	return atomicfile.WriteFile(path, next, info.Mode().Perm())
}

func transitionOf(t *typesv1.Transition) spec.Transition {
	return spec.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}

// names has what a specification mentions.
type names struct {
	transitions     map[spec.Transition]bool
	states, actions map[string]bool
}

func namesOf(s *spec.Specification) names {
	n := names{map[spec.Transition]bool{{Action: spec.Initialisation, To: s.InitialState}: true}, map[string]bool{s.InitialState: true}, map[string]bool{}}
	for _, t := range s.Transitions {
		n.transitions[t], n.states[t.From], n.states[t.To], n.actions[t.Action] = true, true, true, true
	}
	return n
}

// appliedVersion is a version of a specification with its acceptances, the oldest first.
type appliedVersion struct {
	spec    *spec.Specification
	version uint64
	names
	acceptances []*spexv1.AcceptedTransition
	// ownStates has the states that a learned model has without an acceptance, and the specification lacks.
	ownStates map[string]bool
}

func readApplied(ctx context.Context, c *client.Client, name string, version uint64) (*appliedVersion, error) {
	m, version, err := c.GetSpecification(ctx, name, version)
	if err != nil {
		return nil, err
	}
	v := &appliedVersion{version: version, ownStates: map[string]bool{}}
	if v.spec, err = spec.FromProto(m); err != nil {
		return nil, fmt.Errorf("the server sent a specification that this program does not understand: %w", err)
	}
	v.names = namesOf(v.spec)
	if v.acceptances, err = c.Acceptances(ctx, name, version); err != nil {
		return nil, err
	}
	slices.SortStableFunc(v.acceptances, func(a, b *spexv1.AcceptedTransition) int { return a.GetTime().AsTime().Compare(b.GetTime().AsTime()) })
	if len(v.acceptances) == 0 || v.spec.FirstModel == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION {
		return v, nil
	}
	accepted := map[spec.Transition]bool{}
	for _, e := range v.acceptances {
		accepted[transitionOf(e.GetTransition())] = true
	}
	_, learned, err := c.GetModel(ctx, name, version)
	for _, t := range learned {
		if !accepted[transitionOf(t)] && !v.states[t.GetTo()] {
			v.ownStates[t.GetTo()] = true
		}
	}
	return v, err
}

// obstacle returns why an acceptance does not belong into a file that lacks it, or "".
func (v *appliedVersion) obstacle(e *spexv1.AcceptedTransition, file names) string {
	t := transitionOf(e.GetTransition())
	switch {
	case e.GetExpiresAt() != nil:
		return fmt.Sprintf("it is accepted only until %s; to keep it, accept it again without --expires", cli.ShowSecond(e.GetExpiresAt().AsTime()))
	case t.From == "":
		return "it begins an instance, and a specification has one initial state"
	case t.Action == spec.Unknown || t.Action == spec.Missed || t.Action == spec.Resync:
		return "it has no action of the program; add it by hand, with a name for its action"
	case v.transitions[t]:
		return fmt.Sprintf("version %d has it, and the file no longer does", v.version)
	case v.actions[t.Action] && !file.actions[t.Action]:
		return fmt.Sprintf("version %d has the action %q, and the file no longer does", v.version, t.Action)
	}
	for _, state := range []string{t.From, t.To} {
		switch {
		case file.states[state]:
		case v.states[state]:
			return fmt.Sprintf("version %d has the state %q, and the file no longer does", v.version, state)
		case v.ownStates[state]:
			return fmt.Sprintf("%q is a state of the learned model, and the file may have another name for it; add it by hand", state)
		}
	}
	return ""
}

func (r amendedJSON) draw(w io.Writer, p cli.Painter) {
	added := cli.Plural(len(r.Added), "transition")
	switch {
	case r.Written:
		cli.Printf(w, "%s: %s %s\n", r.File, added, p.Paint(cli.Good, "added"))
	case len(r.Added) > 0:
		cli.Printf(w, "%s: nothing is written; %s would be added\n", r.File, added)
	case len(r.Omitted) > 0:
		cli.Printf(w, "%s: unchanged\n", r.File)
	case r.Present > 0:
		cli.Printf(w, "%s: unchanged; it has all that is accepted in %s version %d\n", r.File, r.Name, r.Version)
	default:
		cli.Printf(w, "%s: unchanged; nothing is accepted in %s version %d\n", r.File, r.Name, r.Version)
	}
	for _, e := range r.Added {
		cli.Printf(w, "  + %s  (%s: %s)\n", e.Transition.Show(), e.Owner, e.Reason)
	}
	for _, t := range r.Implied {
		cli.Printf(w, "  + %s  (not accepted, but it follows from the file)\n", t.Show())
	}
	for _, e := range r.Omitted {
		cli.Printf(w, "  %s %s: %s\n", p.Paint(cli.Warn, "left out"), e.Transition.Show(), e.Why)
	}
	for _, warning := range r.Warnings {
		cli.Printf(w, "  %s: %s\n", p.Paint(cli.Warn, "warning"), warning)
	}
	switch {
	case r.Written && r.Differed:
		cli.Printf(w, "The file already differed from version %d. 'spex spec apply --dry-run %s' tries all its changes.\n", r.Version, r.File)
	case r.Written:
		cli.Printf(w, "'spex spec apply %s' makes it a new version.\n", r.File)
	case r.Differed:
		cli.Printf(w, "The file differs from version %d until 'spex spec apply %s'.\n", r.Version, r.File)
	}
}
