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

Instances move to that version, and get its retention. An instance keeps both ways if the
version lacks its state, or would time it out at once. It also stays while it has a held step,
or a missing step leaves its state unknown. The cluster moves it as soon as it can.

Instances also keep both ways if the rollout has suspended or loosened a rule that could
accuse them of the old way: one with for_every, a deadline, new metadata, or the totals of a
new action. 'spex deviations' lists those that the new file could judge in another way.

The command may be interrupted and repeated. It changes nothing while 'spex deviations' has an
open line about a source that is behind, since that source may still have steps of the other
code. It first waits until the sources have read up to now.`
	end := func(action spexv1.RolloutAction, cmd *cobra.Command) *cobra.Command {
		cmd.Args = cli.ExactArgs("NAME")
		var yes bool
		if action == spexv1.RolloutAction_ROLLOUT_ACTION_ABORT {
			cmd.Flags().BoolVar(&yes, "yes", false, "prune the instances that are past the old retention already")
		}
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error { return endRollout(cmd.Context(), a, c, args[0], action, yes) })
		}
		return cmd
	}
	return cli.GroupCommand(&cobra.Command{
		Use:   "rollout COMMAND",
		Short: "End the rollout that 'spex spec apply' has opened",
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
apply the old file.` + instances,
			Example: "  spex spec rollout abort order",
		}),
	)
}

func beginRollouts(ctx context.Context, a *cli.App, c *client.Client, files []string, specs []*spec.Specification, prune bool) error {
	out := []rolloutJSON{}
	var failure error
	for i, s := range specs {
		document, err := s.YAML()
		if err != nil {
			return err
		}
		r, err := changeRollout(ctx, a, c, &spexv1.ChangeRolloutRequest{
			Spec: s.Name, Action: spexv1.RolloutAction_ROLLOUT_ACTION_BEGIN, Document: string(document), Prune: prune,
		})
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

func endRollout(ctx context.Context, a *cli.App, c *client.Client, name string, action spexv1.RolloutAction, prune bool) error {
	if err := view.AwaitSources(ctx, a, c, name); err != nil {
		return err
	}
	list, err := c.FindDeviations(ctx, &spexv1.ListDeviationsRequest{Spec: name, OnlyList: true, Limit: 1})
	if err != nil {
		return err
	}
	open := slices.ContainsFunc(triage.AllBlindSpots(list), func(b *spexv1.BlindSpot) bool { return b.GetKind() == triage.Rollout })
	for _, b := range list.GetBlindSpots() {
		if open && b.GetKind() == triage.SourceBehind {
			return cli.AnswerNo("the rollout stays open, since the source %q is behind and may have steps of both ways: let it catch up, or mark %s as known",
				b.GetSource(), b.GetId())
		}
	}
	r, err := changeRollout(ctx, a, c, &spexv1.ChangeRolloutRequest{Spec: name, Action: action, Prune: prune})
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
	moved, err := moveAll(ctx, a, c, r.Name, r.Version, resp.GetWhere(), r.Open) // an instance that keeps both ways is not accused
	r.Moved, r.Unchecked = moved.Moved, moved.Unchecked
	if err == nil {
		err = r.countStayed(ctx, c)
	}
	if err != nil {
		a.Notef("Not all instances may have moved: run the command again.")
	}
	r.Complete = err == nil
	return r, err
}

// moveAll moves the instances that where selects to a version. With thorough, it goes on until a pass finds nothing to do: an instance
// may be in the middle of a step, or begin in the old version behind the first pass.
func moveAll(ctx context.Context, a *cli.App, c *client.Client, name string, version uint64, where string, thorough bool) (*spexv1.InstanceMove, error) {
	sum := &spexv1.InstanceMove{}
	if where == "" {
		return sum, nil
	}
	defer a.StartProgress(func() string { return "the shards move their instances" }).Stop()
	for pass := range maxPasses {
		resp, err := c.MigrateMatching(ctx, name, where)
		sum.Moved, sum.Unchecked = sum.Moved+resp.GetMoved(), sum.Unchecked+resp.GetUnchecked()
		sum.Overdue, sum.Expired = sum.Overdue+resp.GetOverdue(), sum.Expired+resp.GetExpired()
		switch {
		case err != nil:
			return sum, err
		case resp.GetSpecVersion() != version:
			return sum, cli.AnswerNo("somebody has applied version %d meanwhile", resp.GetSpecVersion())
		case !thorough:
			return sum, nil
		case falsealarm.HasBusy(resp):
			if err := signal.Sleep(ctx, busyPause); err != nil {
				return sum, err
			}
		case pass > 0 && resp.GetMoved() == 0:
			return sum, nil
		}
	}
	return sum, cli.AnswerNo("some instances have a held step, or still begin in the old version; new code could accuse them")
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
	note(r.OtherRetention > 0, "this retention does not reach %s: "+howToPrune, cli.Plural(r.OtherRetention, "instance"))
	note(r.Open && r.Complete, "deploy now, then run 'spex spec rollout finish %s'", name)
}

const (
	rolloutIsOpen = "a rollout is open, and allows the old and the new way"
	howToPrune    = "'spex spec apply --yes' moves those that can move"
)

// awaitMove waits for the instances that the node had no time to move, and counts those that keep another version.
func (r *specAppliedJSON) awaitMove(ctx context.Context, a *cli.App, c *client.Client, resp *spexv1.ApplySpecificationResponse, options *spexv1.ApplyOptions) error {
	move := resp.GetMove()
	replacesVersion := r.Changed && r.PreviousVersion != 0
	shouldMove := replacesVersion && r.FirstModel == "specification" && !options.KeepInstances
	if shouldMove && move == nil {
		a.Warnf("%s: a node of v0.8.0 moves no instances: see --rollout and 'spex spec migrate'", r.File)
	}
	rest, err := moveAll(ctx, a, c, r.Name, r.Version, move.GetRemaining(), true)
	r.Moved, r.Unchecked = move.GetMoved()+rest.Moved, move.GetUnchecked()+rest.Unchecked
	r.Overdue, r.Expired = move.GetOverdue()+rest.Overdue, move.GetExpired()+rest.Expired
	if err != nil {
		a.Notef("The file is applied, but not all instances have moved: run the command again.")
		return err
	}
	if max(r.Version, r.PreviousVersion) <= 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, view.SpecLookup) // a shard without a leader must not hold up the command
	defer cancel()
	applied, _, err := c.GetSpecification(ctx, r.Name, r.Version)
	if err == nil && !r.RolloutOpen {
		r.OtherRetention, err = otherRetention(ctx, c, applied, r.Version)
	}
	if err == nil && r.ModelMode == "sealed" {
		r.CouldAccuse, err = countOfOtherVersions(ctx, c, r.Name, r.Version, func(other *typesv1.Specification) func(string) bool {
			exposed, table := rollout.Exposed(other, applied), lookup.New(applied)
			return func(state string) bool { return exposed(state) && (other.GetRollout() == nil || table.HasState(state)) }
		})
	}
	if err != nil && r.Changed {
		a.Warnf("%s: could not count the instances that keep another version: %v", r.File, err)
	}
	return nil
}

func (r *specAppliedJSON) drawMove(w io.Writer) {
	note := func(n uint64, format string, args ...any) {
		if n > 0 {
			cli.Printf(w, "  "+format+"\n", args...)
		}
	}
	retention, accused := howToPrune, "see 'spex deviations'"
	if r.FirstModel != "specification" {
		retention = fmt.Sprintf("see 'spex spec migrate %s'", view.ShellWord(r.Name))
		accused = retention
	}
	note(r.Moved, "moved %s", cli.Plural(r.Moved, "instance"))
	note(r.Unchecked, "%d with unchecked rules: see 'spex deviations'", r.Unchecked)
	note(r.Overdue, "%d past a new deadline: see 'spex deviations'", r.Overdue)
	note(r.Expired, "%d past the prune_timeout: pruned now", r.Expired)
	note(r.OtherRetention, "this retention does not reach %s of other versions: %s", cli.Plural(r.OtherRetention, "instance"), retention)
	note(r.CouldAccuse, "new code could accuse %s of other versions: %s", cli.Plural(r.CouldAccuse, "running instance"), accused)
	for _, text := range r.Notes {
		cli.Printf(w, "  %s\n", text)
	}
}
