package spec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/falsealarm"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rollout"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxPasses is how often a rollout goes through the instances, and busyPause how long it waits for those in the middle of a step.
	maxPasses = 5
	busyPause = 300 * time.Millisecond
)

// rolloutJSON is the output of spec apply --rollout for one file, and of spec rollout.
type rolloutJSON struct {
	Name      string   `json:"name"`      // the name of the specification
	Version   uint64   `json:"version"`   // the version that new instances get
	Changed   bool     `json:"changed"`   // this call made that version the newest
	Open      bool     `json:"open"`      // a rollout is open: the version allows both ways
	Suspended []string `json:"suspended"` // the rules and timeouts that are not checked while it is open, human-readable
	Moved     uint64   `json:"moved"`     // the instances that moved to the version
	Unchecked uint64   `json:"unchecked"` // the moved instances with a rule that could not be rebuilt
	Stayed    uint64   `json:"stayed"`    // the running instances that keep another version
	Complete  bool     `json:"complete"`  // false if the command must be run again

	OtherRetention uint64 `json:"other_retention"` // unless a rollout is open: the instances of versions that prune in another way
}

func newSpecRolloutCommand(a *cli.App) *cobra.Command {
	const instances = `

Running instances move to that version. An instance keeps both ways if the version lacks
its state, or would time it out or prune it sooner. All instances keep both ways if the rollout
has suspended or loosened a rule of that version with totals, for_every, meta or a deadline.
An instance also stays while it has a held step, or a missing step leaves its state unknown:
repeat the command later.

The command may be interrupted and repeated. It changes nothing while 'spex deviations' has an
open line about a source that is behind, since that source may still have steps of the other
code. It first waits until the sources have read up to now.`
	end := func(action spexv1.RolloutAction, cmd *cobra.Command) *cobra.Command {
		cmd.Args = cli.ExactArgs("NAME")
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error { return endRollout(cmd.Context(), a, c, args[0], action) })
		}
		return cmd
	}
	return cli.GroupCommand(&cobra.Command{
		Use:   "rollout COMMAND",
		Short: "End the rollout that 'spex spec apply --rollout' began",
	},
		end(spexv1.RolloutAction_ROLLOUT_ACTION_FINISH, &cobra.Command{
			Use:   "finish NAME",
			Short: "End a rollout, and allow only the new way",
			Long: `Make the new file of a rollout the newest version. Run this once the old code has stopped.
Its steps with event times may arrive later. Without an open rollout, the newest version
stays.` + instances,
			Example: "  spex spec rollout finish order",
		}),
		end(spexv1.RolloutAction_ROLLOUT_ACTION_ABORT, &cobra.Command{
			Use:   "abort NAME",
			Short: "Take a rollout back, and allow only the old way",
			Long: `Make the version from before a rollout the newest again. Run this once the new code has
stopped. Its steps with event times may arrive later. To take back a finished rollout,
roll out the old file.` + instances,
			Example: "  spex spec rollout abort order",
		}),
	)
}

func beginRollouts(ctx context.Context, a *cli.App, c *client.Client, files []string, specs []*spec.Specification) error {
	out := []rolloutJSON{}
	var failure error
	for i, s := range specs {
		document, err := s.YAML()
		if err != nil {
			return err
		}
		r, err := changeRollout(ctx, a, c, &spexv1.ChangeRolloutRequest{Spec: s.Name, Action: spexv1.RolloutAction_ROLLOUT_ACTION_BEGIN, Document: string(document)})
		if r != nil {
			out = append(out, *r)
		}
		if err != nil {
			failure = fmt.Errorf("%s: %w", files[i], err)
			break
		}
	}
	return errors.Join(failure, a.Emit(out, func(w io.Writer, p cli.Painter) {
		for _, r := range out {
			r.draw(w, p)
		}
	}))
}

func endRollout(ctx context.Context, a *cli.App, c *client.Client, name string, action spexv1.RolloutAction) error {
	if err := view.AwaitSources(ctx, a, c, name); err != nil {
		return err
	}
	list, err := c.FindDeviations(ctx, &spexv1.ListDeviationsRequest{Spec: name, OnlyList: true, Limit: 1})
	if err != nil {
		return err
	}
	open := slices.ContainsFunc(list.GetMarkedBlindSpots(), func(b *spexv1.BlindSpot) bool { return b.GetKind() == triage.Rollout })
	for _, b := range list.GetBlindSpots() {
		if open && b.GetKind() == triage.SourceBehind {
			return cli.AnswerNo("the rollout stays open, since the source %q is behind and may have steps of both ways: let it catch up, or mark %s as known",
				b.GetSource(), b.GetId())
		}
	}
	r, err := changeRollout(ctx, a, c, &spexv1.ChangeRolloutRequest{Spec: name, Action: action})
	if r == nil {
		return err
	}
	return errors.Join(err, a.Emit(r, r.draw))
}

// changeRollout changes the newest version, and moves the instances. The result is nil if the first of these has failed.
func changeRollout(ctx context.Context, a *cli.App, c *client.Client, req *spexv1.ChangeRolloutRequest) (*rolloutJSON, error) {
	resp, err := c.ChangeRollout(ctx, req)
	if err != nil {
		return nil, err
	}
	applied := resp.GetApplied()
	for _, t := range view.TransitionsToJSON(applied.GetAcceptancesDropped()) {
		a.Warnf("%s: no longer accepted: %s", req.Spec, t.Show())
	}
	r := &rolloutJSON{
		Name: req.Spec, Version: applied.GetVersion(), Changed: applied.GetChanged(), Open: applied.GetRolloutOpen(),
		Suspended: append([]string{}, resp.GetSuspended()...),
	}
	progress := a.StartProgress(func() string { return "the shards move their instances" })
	err = r.move(ctx, c, resp.GetWhere())
	progress.Stop()
	if err == nil {
		err = r.countStayed(ctx, c)
	}
	if err != nil {
		a.Notef("Not all instances may have moved: run the command again.")
	}
	r.Complete = err == nil
	return r, err
}

// move migrates until a pass finds nothing to do: an instance may begin in the old version behind the back of the first pass.
func (r *rolloutJSON) move(ctx context.Context, c *client.Client, where string) error {
	if where == "" {
		return nil
	}
	for pass := range maxPasses {
		resp, err := c.MigrateMatching(ctx, r.Name, where)
		r.Moved += resp.GetMoved()
		r.Unchecked += resp.GetUnchecked()
		switch {
		case err != nil:
			return err
		case resp.GetSpecVersion() != r.Version:
			return cli.AnswerNo("somebody has applied version %d meanwhile", resp.GetSpecVersion())
		case !r.Open: // an instance that keeps both ways is not accused
			return nil
		case falsealarm.HasBusy(resp):
			if err := signal.Sleep(ctx, busyPause); err != nil {
				return err
			}
		case pass > 0 && resp.GetMoved() == 0:
			return nil
		}
	}
	return cli.AnswerNo("some instances have a held step, or still begin in the old version; new code could accuse them")
}

// countStayed counts the instances that the version does not reach.
func (r *rolloutJSON) countStayed(ctx context.Context, c *client.Client) error {
	var err error
	r.Stayed, err = countOfOtherVersions(ctx, c, r.Name, r.Version, func(other *typesv1.Specification) func(string) bool {
		table := lookup.New(other)
		return func(state string) bool { return !table.Final(state) }
	})
	if err != nil || r.Open {
		return err
	}
	newest, _, err := c.GetSpecification(ctx, r.Name, r.Version)
	if err != nil {
		return err
	}
	r.OtherRetention, err = otherRetention(ctx, c, newest, r.Version)
	return err
}

func (r rolloutJSON) draw(w io.Writer, _ cli.Painter) {
	name := view.ShellWord(r.Name)
	change := "unchanged"
	if r.Changed {
		change = "applied"
	}
	if r.Open {
		cli.Printf(w, "%s version %d %s: %s\n", r.Name, r.Version, change, rolloutIsOpen)
	} else {
		cli.Printf(w, "%s version %d %s: no rollout is open now\n", r.Name, r.Version, change)
	}
	note := func(applies bool, format string, args ...any) {
		if applies {
			cli.Printf(w, "  "+format+"\n", args...)
		}
	}
	stayed := cli.Plural(r.Stayed, "running instance")
	note(r.Moved > 0, "moved %s", cli.Plural(r.Moved, "instance"))
	note(r.Unchecked > 0, "%d with unchecked rules: see 'spex deviations'", r.Unchecked)
	note(len(r.Suspended) > 0, "not checked meanwhile: %s", triage.NameSuspended(r.Suspended))
	note(r.Stayed > 0 && r.Open, "%s could not move, and may be accused of a new step", stayed)
	note(r.Stayed > 0 && !r.Open, "%s stayed with an earlier version", stayed)
	note(r.Stayed > 0, "to list them: spex instance list --spec %s --where 'spec_version != %d && !terminal'", name, r.Version)
	note(r.OtherRetention > 0, "this retention does not reach %s: run \"spex spec migrate %s --where terminal\"", cli.Plural(r.OtherRetention, "instance"), name)
	note(r.Open && r.Complete, "deploy now, then run 'spex spec rollout finish %s'", name)
}

const rolloutIsOpen = "a rollout is open, and allows the old and the new way"

// noteExposed adds to the result of a plain application how many running instances it could accuse.
func (r *specAppliedJSON) noteExposed(ctx context.Context, a *cli.App, c *client.Client, applied *typesv1.Specification) {
	if !r.Changed || r.PreviousVersion == 0 || r.ModelMode != "sealed" {
		return
	}
	count, cancel := context.WithTimeout(ctx, view.SpecLookup) // a shard without a leader must not hold up the command
	defer cancel()
	var err error
	r.CouldAccuse, err = countOfOtherVersions(count, c, r.Name, r.Version, func(other *typesv1.Specification) func(string) bool {
		return rollout.Exposed(other, applied)
	})
	if err != nil {
		a.Warnf("%s: could not count the running instances that the change could accuse (%v): see 'spex spec apply --rollout'", r.File, err)
	}
}

func (r *specAppliedJSON) drawExposed(w io.Writer) {
	if r.CouldAccuse == 0 {
		return
	}
	cli.Printf(w, "  the change could accuse %s of other versions once new code handles them\n", cli.Plural(r.CouldAccuse, "running instance"))
	if r.FirstModel == "specification" {
		cli.Printf(w, "  to allow both ways during the deployment: spex spec apply --rollout %s\n", view.ShellWord(r.File))
	} else {
		cli.Printf(w, "  run 'spex spec migrate %s' before the deployment; --rollout needs 'model: specification'\n", view.ShellWord(r.Name))
	}
}
