package spec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// NewCommand returns the command spex spec.
func NewCommand(a *cli.App) *cobra.Command {
	return cli.GroupCommand(&cobra.Command{
		Use:   "spec COMMAND",
		Short: "Apply, read, check and discover specifications",
	},
		newSpecApplyCommand(a),
		newSpecRolloutCommand(a),
		newSpecMigrateCommand(a),
		newSpecAmendCommand(a),
		newSpecGetCommand(a),
		newSpecListCommand(a),
		newSpecDeleteCommand(a),
		newSpecLintCommand(a),
		newSpecTestCommand(a),
		newSpecDiscoverCommand(a),
		newSpecSchemaCommand(a),
	)
}

func newSpecApplyCommand(a *cli.App) *cobra.Command {
	var dryRun, rollOut, migrate, yes bool
	var finishAfter time.Duration
	var limit uint64
	var mapping string
	cmd := &cobra.Command{
		Use:   "apply FILE...",
		Short: "Apply specifications, or new versions of them",
		Long: `Apply specifications to the namespace, and new versions of those that changed. The
command reads and checks all files before it applies the first one. "-" reads standard input.
A file that ends in .mmd or .mermaid is a Mermaid state diagram, and one that ends in .md
may hold one: the specification is named after the file, and every step is checked.
A directory stands for its YAML, JSON and Mermaid files, without subdirectories.

It shows the warnings of 'spex spec lint'. For a new version it shows the transitions, rules
and timeouts that changed, and which acceptances still hold.

Running instances move to the new version. If an instance is past the new retention
already, the command applies nothing without --yes. It may be interrupted and repeated.

If old code may still take a step that the file removes, the command opens a rollout, which
allows the old and the new way. Deploy once it has succeeded, and then run 'spex spec rollout
finish'. A rollout that is open for a day fails the gate. While it is open, its old file
changes nothing, and another file corrects the new one. --rollout=false forbids the removed
steps at once. --rollout opens a rollout for any change, in which old code need not keep new
rules. It takes a specification of up to 4 MiB.

--finish-after is for deployments that nobody attends. The rollout ends by itself once no
removed step was taken for that long, and the old file turns it around. A file that would
prune instances at once is applied with the retention that is in force.

--mapping changes the specifications and their PostgreSQL mapping together, as after a second
'spex attach'. It pauses the 'spex ingest' that reads that file, applies, migrates the instances,
and gives the file its next revision. No change of a row is lost. If ingest runs elsewhere,
stop it first, and start it with the new file afterwards. The command may be repeated.

--dry-run applies nothing. It judges the stored histories by each file, and shows the steps
that would be judged differently, and how many instances would be pruned. The exit status
is 1 if a step would become forbidden, refused or overdue.

The dry run takes a specification of up to 4 MiB, and examines instances of every version,
shard by shard in the order of their identifiers. Its special cases are:

  - An unchanged rule or timeout keeps its stored result, unless the rule reads state and a
    step would lead elsewhere.
  - For a step that named no state, the file chooses one. With several choices, the step would
    be refused. Spex knows which of at least the last 64 steps of an instance named no state.
    If none of them did, it assumes the same of the earlier ones.
  - If history_limit has cut a history, or the instance is a mock, changed rules that need
    totals are unchecked, and the deadlines of the missing steps are not seen.
  - A step that was held counts with the time at which it got its number. Its cause is checked
    again only if the cause had made it forbidden.

It cannot tell the result for:

  - any step of a history that takes more than about two seconds to check;
  - a changed deadline that is open at the last step of a replayed event log;
  - with 'model: learned', unclear and pending steps, and whether a step would become allowed
    after a cut in the history or after the first step that made its run impossible.

With 'model: learned', instances keep their version until 'spex spec migrate'.`,
		Example: "  spex spec apply order.yaml\n  spex spec apply --rollout=false order.yaml",
		Args:    cli.SomeArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("limit") && !dryRun {
				return cli.Usagef("--limit is for --dry-run")
			}
			if dryRun && rollOut {
				return cli.Usagef("give either --dry-run or --rollout")
			}
			if mapping != "" && (dryRun || rollOut) {
				return cli.Usagef("--mapping goes with neither --dry-run nor --rollout")
			}
			options := &spexv1.ApplyOptions{
				Deliberate: true, Prune: yes, KeepInstances: !migrate, RefuseIfUnsafe: finishAfter == 0,
				WithoutRollout: mapping != "" || cmd.Flags().Changed("rollout") && !rollOut,
			}
			if !migrate && (rollOut || mapping != "") {
				return cli.Usagef("--migrate=false goes with neither --rollout nor --mapping")
			}
			if cmd.Flags().Changed("finish-after") {
				if finishAfter <= 0 || rollOut {
					return cli.Usagef("--finish-after needs a time such as 1h, and does not go with --rollout")
				}
				options.FinishAfter = durationpb.New(finishAfter)
			}
			args, err := expandDirectories(args)
			if err != nil {
				return err
			}
			specs, warnings, err := inputs.ParseSpecsAndWarnings(a, args)
			if err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				if dryRun {
					return trySpecs(cmd.Context(), a, c, args, specs, limit)
				}
				if rollOut {
					return beginRollouts(cmd.Context(), a, c, args, specs, yes)
				}
				apply := func() ([]string, error) { return applySpecs(cmd.Context(), a, c, args, specs, warnings, options) }
				if mapping != "" {
					return applyWithMapping(cmd.Context(), a, c, mapping, specs, apply)
				}
				_, err := apply()
				return err
			})
		},
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "apply nothing, and show which stored steps would be judged differently")
	cmd.Flags().BoolVar(&rollOut, "rollout", false, "open a rollout for any change, or with =false for none (default: if the file removes a step)")
	cmd.Flags().DurationVar(&finishAfter, "finish-after", 0, "end the rollout once no removed step was taken for this `duration`")
	cmd.Flags().BoolVar(&migrate, "migrate", true, "move the running instances; with =false they wait for 'spex spec migrate'")
	cmd.Flags().BoolVar(&yes, "yes", false, "prune the instances that are past the new retention already")
	cmd.Flags().StringVar(&mapping, "mapping", "", "also have the running 'spex ingest' take this `file`")
	cmd.Flags().Uint64Var(&limit, "limit", 10_000, "with --dry-run: examine at most this `number` of instances for each file; 0 means all")
	return cmd
}

// applySpecs returns the specifications whose instances the node does not move, such as those with a learned model.
func applySpecs(ctx context.Context, a *cli.App, c *client.Client, files []string, specs []*spec.Specification, warnings [][]string, options *spexv1.ApplyOptions) (unmoved []string, _ error) {
	out := []specAppliedJSON{}
	var failure error
	for i, s := range specs {
		resp, err := c.ApplyWith(ctx, s.Request(), options)
		if err != nil {
			failure = fmt.Errorf("%s: %w", files[i], err)
			break
		}
		if s.ModelByDefault && resp.GetFirstModel() == typesv1.FirstModel_FIRST_MODEL_LEARNED {
			a.Notef("%s: %s stays learned: add 'model: specification' to check every step against the file, or 'model: learned' to keep it so", files[i], s.Name)
		}
		out = append(out, specAppliedJSON{
			File:         files[i],
			Name:         resp.GetName(),
			Version:      resp.GetVersion(),
			Changed:      resp.GetChanged(),
			ModelMode:    view.ModeName(resp.GetModelMode()),
			CatalogIndex: resp.GetCatalogIndex(),
			FirstModel:   view.EnumName(resp.GetFirstModel().String(), "FIRST_MODEL_"),
			Restored:     resp.GetRestored(), PreviousVersion: resp.GetPreviousVersion(),
			Added: view.TransitionsToJSON(resp.GetAdded()), Removed: view.TransitionsToJSON(resp.GetRemoved()),
			AddedCount: resp.GetAddedCount(), RemovedCount: resp.GetRemovedCount(), TakenOver: resp.GetTakenOver(),
			AcceptancesKept: view.TransitionsToJSON(resp.GetAcceptancesKept()), AcceptancesKeptCount: resp.GetAcceptancesKeptCount(),
			AcceptancesDropped: view.TransitionsToJSON(resp.GetAcceptancesDropped()), AcceptancesDroppedCount: resp.GetAcceptancesDroppedCount(),
			Warnings: warnings[i], Changes: resp.GetChanges(), RolloutOpen: resp.GetRolloutOpen(),
			Notes: resp.GetNotes(),
		})
		if resp.GetMove() == nil {
			unmoved = append(unmoved, s.Name)
		}
		if err := out[i].awaitMove(ctx, a, c, resp, options); err != nil {
			failure = fmt.Errorf("%s: %w", files[i], err)
			break
		}
	}
	// The output includes what was applied before a failure: it stays applied.
	err := a.Emit(out, func(w io.Writer, p cli.Painter) {
		for _, r := range out {
			drawApplied(w, p, r)
			for _, change := range r.Changes {
				cli.Printf(w, "  %s\n", change)
			}
			drawAcceptances(w, "still accepted", r.AcceptancesKept, r.AcceptancesKeptCount)
			if r.AcceptancesKeptCount > 0 {
				cli.Printf(w, "  'spex spec amend' writes acceptances that do not expire into the file\n")
			}
			drawAcceptances(w, "no longer accepted", r.AcceptancesDropped, r.AcceptancesDroppedCount)
			r.drawMove(w)
		}
	})
	return unmoved, errors.Join(failure, err)
}

// drawApplied writes in one line what was applied and what happens to the next step, and below it how
// the version differs from the one before.
func drawApplied(w io.Writer, p cli.Painter, r specAppliedJSON) {
	change := cli.Cell{Text: "unchanged", Style: cli.Faint}
	switch {
	case r.Restored:
		change = cli.Cell{Text: "used again", Style: cli.Good}
	case r.Changed:
		change = cli.Cell{Text: "applied", Style: cli.Good}
	}
	model := ", model " + r.ModelMode
	if needsNoModel(r.FirstModel, r.ModelMode) {
		model = ""
	}
	cli.Printf(w, "%s version %d %s%s: %s\n", r.Name, r.Version, p.Paint(change.Style, change.Text), model, nextStep(r))
	if r.PreviousVersion == 0 || r.PreviousVersion == r.Version {
		return
	}
	if r.AddedCount+r.RemovedCount == 0 {
		cli.Printf(w, "  it has the same transitions as version %d\n", r.PreviousVersion)
		return
	}
	cli.Printf(w, "  against version %d: %s added, %d removed\n", r.PreviousVersion, cli.Plural(r.AddedCount, "transition"), r.RemovedCount)
	for _, t := range r.Added {
		cli.Printf(w, "  + %s\n", view.ShowTransition(t.From, t.Action, t.To))
	}
	for _, t := range r.Removed {
		cli.Printf(w, "  - %s\n", view.ShowTransition(t.From, t.Action, t.To))
	}
}

// drawAcceptances writes what became of acceptances of the previous version. list has the first ones of count.
func drawAcceptances(w io.Writer, what string, list []view.TransitionJSON, count uint32) {
	for _, t := range list {
		cli.Printf(w, "  %s: %s\n", what, t.Show())
	}
	if more := int(count) - len(list); more > 0 {
		cli.Printf(w, "  %s: %d more\n", what, more)
	}
}

// needsNoModel reports whether a specification is its own model, and nobody has made it learn. Messages then leave the model out.
func needsNoModel(firstModel, mode string) bool {
	return firstModel == "specification" && mode == "sealed"
}

func (s specInfoJSON) hasModel() bool {
	return s.Model != nil && !needsNoModel(s.FirstModel, s.Model.Mode)
}

// nextStep states whether the next steps are checked, refused or only learned.
func nextStep(r specAppliedJSON) string {
	if r.RolloutOpen {
		return rolloutIsOpen
	}
	switch r.ModelMode {
	case "sealed":
		return "every step is checked"
	case "absent":
		return "instances are refused until a model is imported"
	}
	return "steps are learned, not checked yet"
}

func newSpecGetCommand(a *cli.App) *cobra.Command {
	var version uint64
	cmd := &cobra.Command{
		Use:   "get NAME",
		Short: "Print a specification as YAML, or as JSON with -o json",
		Args:  cli.ExactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				m, got, err := c.GetSpecification(cmd.Context(), args[0], version)
				if err != nil {
					return err
				}
				s, err := spec.FromProto(m)
				if err != nil {
					return fmt.Errorf("the server sent a specification that this program does not understand: %w", err)
				}
				if a.Options.Output == cli.OutputJSON {
					return cli.WriteJSON(a.Stdout, specToJSON(s, got))
				}
				text, err := s.YAML()
				if err != nil {
					return err
				}
				return a.WriteDocument(func(w io.Writer) error { _, err := w.Write(text); return err })
			})
		},
	}
	cmd.Flags().Uint64Var(&version, "version", 0, "version to print (default: the newest)")
	return cmd
}

func newSpecListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the specifications of the namespace",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				req := &spexv1.ListSpecificationsRequest{WithoutDeviations: a.Options.Output != cli.OutputJSON}
				resp, err := c.FindSpecifications(cmd.Context(), req)
				if err != nil {
					return err
				}
				out := cli.MapSlice(resp.GetSpecifications(), SpecInfoToJSON)
				return a.Emit(out, func(w io.Writer, p cli.Painter) { drawSpecs(w, p, out) })
			})
		},
	}
}

func drawSpecs(w io.Writer, p cli.Painter, specs []specInfoJSON) {
	if len(specs) == 0 {
		cli.Println(w, "No specifications.")
		return
	}
	if !slices.ContainsFunc(specs, specInfoJSON.hasModel) {
		t := cli.NewTable("NAME", "VERSION", "STATES", "TRANSITIONS", "APPLIED")
		for _, s := range specs {
			t.Row(s.Name, s.Version, s.States, s.Transitions, time.Time(s.AppliedAt))
		}
		t.Write(w, p)
		return
	}
	t := cli.NewTable("NAME", "VERSION", "STATES", "TRANSITIONS", "MODEL", "APPLIED")
	for _, s := range specs {
		model := cli.Cell{}
		if s.hasModel() {
			model = view.ModeCell(s.Model.Mode)
		}
		t.Row(s.Name, s.Version, s.States, s.Transitions, model, time.Time(s.AppliedAt))
	}
	t.Write(w, p)
}
