package spec

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/falsealarm"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/lts/ltsfile"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/spec/specfile"
	"github.com/spexio/spex/internal/sys/safefile"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

type amendFlags struct {
	dryRun, widen bool
	version       uint64
	// The other flags are for accept and instance.
	accept                []string
	instance, unless      string
	owner, reason, within string
}

func newSpecAmendCommand(a *cli.App) *cobra.Command {
	var flags amendFlags
	cmd := &cobra.Command{
		Use:   "amend [FILE...]",
		Short: "End a false alarm, or write accepted transitions into the file of a specification",
		Long: `With --instance, say that an instance is right. The command accepts all that the instance
and its child rows broke, and keeps each rule for all other instances. It changes the files,
applies them, migrates the instances, and marks each deviation fixed that has no other instance.
Finished instances move with their next step.
It searches the files below the working directory, or in each FILE, which may be a directory.

  a broken rule      excuses the failed condition for what sets the instance apart, such as its
                     means of payment, or for --unless. If only its release does, the condition
                     is switched off. If nothing does, only that instance is excused
  a forbidden step   becomes a transition
  a time limit       is raised to twice the wait of that instance
  a new state        of a child row joins the mapping, and counts if that ends the alarm

Read the change: an excuse for bank transfers also excuses every later order that is paid so.
--unless takes a narrower condition, on the instance's text fields or the declared fields.
The command refuses a change that would also excuse a deviation marked known or fixed.
If it edits the mapping, the alarm can come again until 'spex ingest' has the edited file.

With --accept, end a deviation for all its instances. That is how you switch a rule off. Give
the id that 'spex deviations' shows, or the text of its first column. The file must mean the
same as the newest version.

  a forbidden step   becomes a transition, as do the forbidden steps that it led to. A step
                     without an action gets one that is named after its target state
  a beginning        becomes a further state in which instances may begin
  a broken rule      becomes a comment. Of conditions that && joins, those that held stay
  a time limit       is raised to twice the longest wait, or to --within. The waits are those
                     of about 200 late instances at most. --within none removes the limit

Stored steps are not checked again. Instances stay on an older version that has another
retention, or a transition that you have removed. No file can allow missing steps: mark
their deviations known.

If the file cannot take all deviations, or the cluster refuses it, nothing changes. After any
other failure, run the command again. It needs the role owner.

Without either flag, write the transitions that were accepted, by 'spex model accept' or in the
web UI, into each FILE. Nothing changes in the cluster until 'spex spec apply'. The command
names the acceptances that it leaves out, and still ends with status 0: those that expire,
those whose states or actions the file lacks, and those with which it would lose a transition.

Each change gets a comment with its owner and reason, except in JSON. The rest of the file
stays as it is. A transition needs --widen if "*" would then allow more than was accepted.
Without either flag, the same holds for parts.`,
		Example: `  spex spec amend --instance order-4711 --reason 'paid by bank transfer'
  spex spec amend --accept 3f2a91c07e
  spex spec amend order.yaml --accept 'timeout in state "paid"' --within 3d --reason weekends
  spex spec amend order.yaml && spex spec apply order.yaml`,
		Args: flags.checkArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, file := range args {
				if format, _ := ltsfile.FormatOf(file); file == "-" || format == ltsfile.Mermaid {
					return cli.Usagef("%s is not a YAML file: 'spex spec get NAME > NAME.yaml' writes one", file)
				}
			}
			if flags.instance != "" {
				return flags.acceptInstance(cmd.Context(), a, args)
			}
			if len(flags.accept) > 0 {
				return flags.acceptDeviations(cmd.Context(), a, cmp.Or(args...))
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
	cmd.Flags().BoolVar(&flags.dryRun, "dry-run", false, "change nothing, and show what would change")
	cmd.Flags().BoolVar(&flags.widen, "widen", false, `also add transitions with which "*" or parts allow more than was accepted`)
	cmd.Flags().Uint64Var(&flags.version, "spec-version", 0, "take the acceptances of this version (default: the newest)")
	cmd.Flags().StringVar(&flags.instance, "instance", "", "the `id` of an instance that is right")
	cmd.Flags().StringVar(&flags.unless, "unless", "", "with --instance: what sets it apart, as a `condition` of rules")
	cmd.Flags().StringArrayVar(&flags.accept, "accept", nil, "the id or text of a `deviation` that is a false alarm; repeatable within one specification")
	cmd.Flags().StringVar(&flags.owner, "owner", "", "with --instance or --accept: who is responsible for the decision")
	cmd.Flags().StringVar(&flags.reason, "reason", "", "with --instance or --accept: why the alarm is false")
	cmd.Flags().StringVar(&flags.within, "within", "", "with --accept: the new time `limit`, such as 3d, or none")
	return cmd
}

func (f *amendFlags) checkArgs(cmd *cobra.Command, args []string) error {
	switch accepts := len(f.accept) > 0; {
	case f.instance != "" && (accepts || f.within != "" || f.version != 0):
		return cli.Usagef("--instance takes neither --accept, --within nor --spec-version")
	case f.instance != "":
	case f.unless != "":
		return cli.Usagef("--unless is for --instance")
	case !accepts && cmp.Or(f.owner, f.reason, f.within) != "":
		return cli.Usagef("--owner, --reason and --within are for --accept")
	case !accepts:
		return cli.SomeArgs("FILE")(cmd, args)
	case len(args) > 1:
		return cli.Usagef("--accept changes one FILE: repeat --accept for each deviation")
	case f.version != 0:
		return cli.Usagef("--accept changes the newest version: leave out --spec-version")
	}
	return nil
}

// amendedJSON is one element of the answer of spec amend.
type amendedJSON struct {
	File     string                `json:"file"`
	Name     string                `json:"name"`              // the name of the specification
	Version  uint64                `json:"version"`           // the version whose acceptances were read
	Written  bool                  `json:"written"`           // the file was changed; never with `--dry-run`
	Differed bool                  `json:"differed"`          // the file did not mean the same as that version before
	Present  int                   `json:"present"`           // the number of accepted transitions that the file had already
	Added    []acceptanceJSON      `json:"added"`             // the accepted transitions that it gets
	Implied  []view.TransitionJSON `json:"implied"`           // what it then allows besides these
	Omitted  []acceptanceJSON      `json:"omitted"`           // those that it does not get
	Warnings []string              `json:"warnings"`          // side effects, and the warnings of `spex spec lint` that are new
	Changes  []string              `json:"changes,omitempty"` // the changes of timeouts and initial states, in words
}

// acceptanceJSON is an accepted transition.
type acceptanceJSON struct {
	Transition view.TransitionJSON `json:"transition"`    // what was accepted, with the action that the file gives it
	Owner      string              `json:"owner"`         // who is responsible
	Reason     string              `json:"reason"`        // why it was accepted
	Why        string              `json:"why,omitempty"` // why the file does not get it; absent if it does
}

func (f amendFlags) amend(ctx context.Context, a *cli.App, c *client.Client, file string) (out amendedJSON, err error) {
	s, draft, err := readToAmend(a, file)
	if err != nil {
		return out, err
	}
	data := draft.Document
	applied, err := readApplied(ctx, c, s.Name, f.version)
	if err != nil {
		return out, fmt.Errorf("%s: %w", file, err)
	}
	s = s.Replacing(applied.spec.Proto())
	out = amendedJSON{
		File: file, Name: s.Name, Version: applied.version, Differed: !proto.Equal(s.Proto(), applied.spec.Proto()),
		Added: []acceptanceJSON{}, Omitted: []acceptanceJSON{},
	}
	var lacking []acceptanceJSON
	var additions []amend.Addition
	inFile := namesOf(s)
	table := lookup.New(s.Proto())
	for _, e := range applied.acceptances {
		t := falsealarm.TransitionOf(e.GetTransition())
		if amend.Allows(table, t) {
			out.Present++
			continue
		}
		why := applied.obstacle(e, inFile)
		if lacking = append(lacking, acceptanceJSON{view.TransitionToJSON(e.GetTransition()), e.GetOwner(), e.GetReason(), why}); why == "" {
			additions = append(additions, amend.Addition{Transition: t, Comment: acceptedComment(e.GetOwner(), e.GetTime().AsTime(), e.GetReason())})
		}
	}
	res, err := draft.Allow(additions, f.widen)
	if err != nil {
		return out, err
	}
	for _, e := range lacking {
		t := spec.Transition{From: e.Transition.From, Action: e.Transition.Action, To: e.Transition.To}
		e.Why = cmp.Or(e.Why, res.Omitted[t])
		if e.Why == "" {
			e.Transition = transitionToJSON(res.Written[t])
			out.Added = append(out.Added, e)
		} else {
			out.Omitted = append(out.Omitted, e)
		}
	}
	out.Implied = cli.MapSlice(res.Implied, transitionToJSON)
	out.Changes = draft.Changes
	out.Warnings = newWarnings(s, draft)
	if out.Written = len(out.Added) > 0 && !f.dryRun; out.Written {
		err = replaceFile(file, data, draft.Document)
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
	changed := fmt.Errorf("%s was changed meanwhile, so nothing is written: run the command again", file)
	// Without the lock, two commands could both find the old text. It lies elsewhere, so that nobody commits it.
	absolute, _ := filepath.Abs(path) // without it, all files share a lock
	name := fmt.Sprintf("spex-amend-%d-%x.lock", os.Getuid(), crc32.ChecksumIEEE([]byte(absolute)))
	lock, err := safefile.Lock(filepath.Join(os.TempDir(), name))
	if errors.Is(err, safefile.ErrLocked) {
		return changed
	}
	if err == nil { // a machine without a writable directory for it can still amend
		defer lock.Close()
	}
	if now, err := specfile.Read(path); err != nil || !bytes.Equal(now, old) {
		return cmp.Or(err, changed)
	}
	return safefile.WriteFile(path, next, info.Mode().Perm())
}

// readToAmend reads a file as a specification with compiled rules, and as a draft.
func readToAmend(a *cli.App, file string) (*spec.Specification, *amend.Draft, error) {
	_, data, err := inputs.ReadSpecDocument(a, file)
	if err != nil {
		return nil, nil, err
	}
	s, err := compile.Parse(file, data)
	if err != nil {
		return nil, nil, err
	}
	draft, err := amend.NewDraft(file, data)
	return s, draft, err
}

// acceptedComment returns the comment above a change. owner may be empty.
func acceptedComment(owner string, at time.Time, reason string) string {
	if owner != "" {
		owner = " by " + owner
	}
	return fmt.Sprintf("Accepted%s on %s: %s", owner, at.Format(time.DateOnly), reason)
}

// newWarnings returns the warnings of a draft, and those of lint that the old specification did not have.
func newWarnings(old *spec.Specification, draft *amend.Draft) []string {
	before := compile.Warnings(old)
	added := slices.DeleteFunc(compile.Warnings(draft.Spec), func(w string) bool { return slices.Contains(before, w) })
	return append(added, draft.Warnings...)
}

func transitionToJSON(t spec.Transition) view.TransitionJSON {
	return view.TransitionJSON{From: t.From, Action: t.Action, To: t.To}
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
	// ofRollout is set if the version allows both ways of a rollout, and so has no file.
	ofRollout bool
}

func readApplied(ctx context.Context, c *client.Client, name string, version uint64) (*appliedVersion, error) {
	m, version, err := c.GetSpecification(ctx, name, version)
	if err != nil {
		return nil, err
	}
	v := &appliedVersion{version: version, ownStates: map[string]bool{}, ofRollout: m.GetRollout() != nil}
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
		accepted[falsealarm.TransitionOf(e.GetTransition())] = true
	}
	_, learned, err := c.GetModel(ctx, name, version)
	for _, t := range learned {
		if !accepted[falsealarm.TransitionOf(t)] && !v.states[t.GetTo()] {
			v.ownStates[t.GetTo()] = true
		}
	}
	return v, err
}

// obstacle returns why an acceptance does not belong into a file that lacks it, or "".
func (v *appliedVersion) obstacle(e *spexv1.AcceptedTransition, file names) string {
	t := falsealarm.TransitionOf(e.GetTransition())
	switch {
	case e.GetExpiresAt() != nil:
		return fmt.Sprintf("it is accepted only until %s; to keep it, accept it again without --expires", cli.ShowSecond(e.GetExpiresAt().AsTime()))
	case t.From == "" && v.spec.FirstModel != typesv1.FirstModel_FIRST_MODEL_SPECIFICATION:
		return "it begins an instance, and a learned model has one initial state"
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
	drawEffects(w, r.Implied, r.Changes)
	for _, e := range r.Omitted {
		cli.Printf(w, "  %s %s: %s\n", p.Paint(cli.Warn, "left out"), e.Transition.Show(), e.Why)
	}
	drawWarnings(w, p, r.Warnings)
	switch {
	case r.Written && r.Differed:
		cli.Printf(w, "The file already differed from version %d. 'spex spec apply --dry-run %s' tries all its changes.\n", r.Version, r.File)
	case r.Written:
		cli.Printf(w, "'spex spec apply %s' makes it a new version.\n", r.File)
	case r.Differed:
		cli.Printf(w, "The file differs from version %d until 'spex spec apply %s'.\n", r.Version, r.File)
	}
}

// drawEffects shortens the transitions that keep the state: a new state gets one for each action that is allowed in any state.
func drawEffects(w io.Writer, implied []view.TransitionJSON, changes []string) {
	const shown = 3
	stays := 0
	for _, t := range implied {
		if t.From == t.To {
			stays++
		}
		if t.From != t.To || stays <= shown {
			cli.Printf(w, "  + %s  (not accepted, but it follows from the file)\n", t.Show())
		}
	}
	if stays > shown {
		cli.Printf(w, "  + %d more like these, which keep their state: -o json lists all\n", stays-shown)
	}
	for _, change := range changes {
		cli.Printf(w, "  %s\n", change)
	}
}

func drawWarnings(w io.Writer, p cli.Painter, warnings []string) {
	for _, warning := range warnings {
		cli.Printf(w, "  %s: %s\n", p.Paint(cli.Warn, "warning"), warning)
	}
}
