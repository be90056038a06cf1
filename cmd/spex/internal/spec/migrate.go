package spec

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/node/migration"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// migrationJSON is the output of spec migrate.
type migrationJSON struct {
	Name      string       `json:"name"`      // the name of the specification
	Version   uint64       `json:"version"`   // the version that the instances were moved to
	Complete  bool         `json:"complete"`  // false if a failure left instances unexamined
	Moved     uint64       `json:"moved"`     // the instances that moved
	Current   uint64       `json:"current"`   // the instances that had the version already
	Unchecked uint64       `json:"unchecked"` // the moved instances with a rule that could not be rebuilt
	Overdue   uint64       `json:"overdue"`   // the moved instances that are past a new deadline
	Stayed    []stayedJSON `json:"stayed"`    // the instances that kept another version, the largest group first

	Expired      uint64 `json:"expired"`       // the moved instances that are past the new prune_timeout, and are pruned now
	PruneBlocked uint64 `json:"prune_blocked"` // the moved instances in a prunable state that are not pruned for now
}

// stayedJSON counts instances that kept their version for the same reason.
type stayedJSON struct {
	Reason    string   `json:"reason"`    // finished, no_state, busy, deleted, feature_level, not_selected or unevaluated
	State     string   `json:"state"`     // for no_state: the state; empty for the states beyond 100 groups
	Instances uint64   `json:"instances"` // how many instances
	Examples  []string `json:"examples"`  // up to 3 identifiers
}

func newSpecMigrateCommand(a *cli.App) *cobra.Command {
	var where string
	var yes bool
	cmd := &cobra.Command{
		Use:   "migrate NAME",
		Short: "Move instances to the newest version of their specification",
		Long: `Move the running instances of a specification to its newest version, if that has their
state. Programs may send steps meanwhile, and the command may be repeated. 'spex spec apply'
does this by itself, except for a learned model and where it could accuse instances of the old
way. This command moves those too, and reports the new deadlines and timeouts that have passed.

Finished instances move if the newest version has another prune_timeout or other
prunable_states. The timeout counts from when their last step was stored. If that would
prune an instance at once, the command moves nothing without --yes.

Stored steps keep their conformance, and nothing is reported about the past. Unchanged
rules keep their totals and deadlines. Others are rebuilt from the history, and are
unchecked if it is not whole, lacks the data, or needs more than about 125,000 checks of
rules (fewer with many keys). A changed condition also keeps its totals if it reads the same
ones in the same order. A retry of an earlier step gets the response of the old version;
once that version is retired, its explanations have less detail.

An instance stays with its version for one of these reasons:

  no_state       the new version lacks its state
  busy           one of its steps is held or not checked yet: try again
  finished       it has finished, has no open deadline and no action that keeps its state, and
                 the new version neither continues from there nor has another retention
  not_selected   --where is false for it
  unevaluated    --where has no value for it
  deleted        it belongs to a deleted specification of the same name

The exit status is 1 if a running instance had to stay, or a finished one did not get the
new retention. Instances of a deleted specification of the same name never move, and do
not count for that: remove them with 'spex instance delete'.`,
		Example: `  spex spec apply --migrate=false order.yaml
  spex spec migrate order
  spex spec migrate order --where 'event_age > duration("2160h")'`,
		Args: cli.ExactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				view.SelectionTypos{Spec: args[0], Where: where}.WarnOfConstants(cmd.Context(), a, c)
				if !yes {
					if err := refuseToPrune(cmd.Context(), c, args[0], where); err != nil {
						return err
					}
				}
				progress := a.StartProgress(func() string { return "the shards move their instances" })
				resp, err := c.MigrateMatching(cmd.Context(), args[0], where)
				if progress.Stop(); resp.GetSpecVersion() == 0 {
					return err
				}
				return showMigration(a, args[0], resp, err)
			})
		},
	}
	cmd.Flags().StringVar(&where, "where", "", "move only the instances for which this CEL `expression` is true")
	cmd.Flags().BoolVar(&yes, "yes", false, "prune the instances that are past the new retention already")
	return cmd
}

func showMigration(a *cli.App, name string, r *spexv1.MigrateInstancesResponse, failure error) error {
	out := migrationJSON{Name: name, Version: r.GetSpecVersion(), Complete: failure == nil, Moved: r.GetMoved(), Current: r.GetCurrent(), Unchecked: r.GetUnchecked(), Overdue: r.GetOverdue()}
	out.Expired, out.PruneBlocked = r.GetExpired(), r.GetPruneBlocked()
	out.Stayed = cli.MapSlice(r.GetStayed(), func(s *spexv1.StayedInstances) stayedJSON {
		return stayedJSON{Reason: s.GetReason(), State: s.GetState(), Instances: s.GetInstances(), Examples: s.GetExamples()}
	})
	err := errors.Join(failure, a.Emit(out, out.draw))
	if failure != nil {
		a.Notef("The migration is not complete: run the command again.")
	}
	if err == nil && slices.ContainsFunc(out.Stayed, stayedJSON.unwanted) {
		return cli.AnswerNo("not all instances could move")
	}
	return err
}

func (m migrationJSON) draw(w io.Writer, p cli.Painter) {
	cli.Printf(w, "%s: moved %s to version %d; %d had it already\n", m.Name, cli.Plural(m.Moved, "instance"), m.Version, m.Current)
	if m.Unchecked > 0 {
		cli.Printf(w, "  %d with unchecked rules: the history is cut or too long, or its steps lack data. If rows give its totals, see 'spex ingest --read-again'\n", m.Unchecked)
	}
	if m.Overdue > 0 {
		cli.Printf(w, "  %d past a new deadline: see 'spex deviations'\n", m.Overdue)
	}
	if m.Expired > 0 {
		cli.Printf(w, "  %d past the prune_timeout: pruned now\n", m.Expired)
	}
	if m.PruneBlocked > 0 {
		cli.Printf(w, "  %d in a prunable state, but not pruned for now: a rule expects a step, Spex is still learning, or it is a mock\n", m.PruneBlocked)
	}
	if len(m.Stayed) == 0 {
		return
	}
	cli.Println(w, "")
	t := cli.NewTable("STAYED", "WHY", "SUCH AS")
	for _, s := range m.Stayed {
		t.Row(s.Instances, s.why(m.Version), strings.Join(s.Examples, ", "))
	}
	t.Write(w, p)
	cli.Printf(w, "\nto list them: spex instance list --spec %q --where 'spec_version != %d'\n", m.Name, m.Version)
}

// unwanted reports whether the instances should have moved.
func (s stayedJSON) unwanted() bool {
	return !slices.Contains([]string{migration.Finished, migration.Deleted, migration.NotSelected, migration.Unevaluated}, s.Reason)
}

func (s stayedJSON) why(version uint64) string {
	switch {
	case s.Reason == migration.NotSelected:
		return "--where is false"
	case s.Reason == migration.Unevaluated:
		return "--where has no value: test first with has(meta.KEY)"
	case s.Reason == migration.Busy:
		return "a step is held or not judged yet: try again"
	case s.Reason == migration.Deleted:
		return "of a deleted specification with this name"
	case s.State != "":
		return fmt.Sprintf("version %d has no state %q", version, s.State)
	case s.Reason == "no_state":
		return fmt.Sprintf("in other states that version %d lacks", version)
	}
	return s.Reason
}
