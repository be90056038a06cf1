package falsealarm

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Advice is the command that ends a false alarm.
type Advice struct {
	// If says when the command is the right one.
	If, Command string
	// Obstacle says why a change of the specification would not end the alarm. It is empty if Command makes such a change.
	Obstacle string
}

// String returns the advice as a line for users.
func (a Advice) String() string { return "if " + a.If + ": " + a.Command }

// Advise returns the advice for a deviation.
func Advise(ctx context.Context, c *client.Client, d *spexv1.DeviationInfo) Advice {
	amend := "spex spec amend --accept " + d.GetId()
	tolerate := func(obstacle string) Advice {
		return Advice{"it may go on", "spex deviations mark known " + d.GetId() + " --owner OWNER --note WHY", obstacle}
	}
	t := d.GetTransition()
	switch kind := d.GetKind(); {
	case kind == triage.RuleBroken:
		return Advice{If: "the rule is wrong for all instances, switch it off", Command: amend}
	case kind == triage.RuleOverdue, kind == triage.Timeout && d.GetInstanceState() != "":
		return Advice{If: "the time limit is too short", Command: amend}
	case kind == triage.Lost, t.GetAction() == spec.Missed:
		return tolerate("it stands for steps that Spex could not check")
	case kind != triage.Step:
		return tolerate("it stands for several deviations")
	}
	right := "the step is right"
	force := ""
	if d.GetConformance() == conformance.Forbidden {
		if !view.Learned(ctx, c, client.Review{Spec: d.GetSpec()}) {
			if d.GetConsequences().GetCount() > 0 {
				right += ", and so are the steps that it led to"
			}
			return Advice{If: right, Command: amend}
		}
		force = " --force"
	}
	step := view.ShellWord(view.ShowTransition(t.GetFrom(), t.GetAction(), t.GetTo()))
	accept := fmt.Sprintf("spex model accept %s %s%s --owner OWNER --reason REASON", view.ShellWord(d.GetSpec()), step, force)
	return Advice{right, accept, "it is the model that lacks the step"}
}

// AdviseInstance returns the command that accepts the newest instance of a deviation which the specification does not excuse yet. If
// all examples are gone, as after a purge, it returns the command that closes the deviation. Otherwise it reports false.
func AdviseInstance(ctx context.Context, c *client.Client, d *spexv1.DeviationInfo) (Advice, bool) {
	_, newest, err := c.GetSpecification(ctx, d.GetSpec(), 0)
	if err != nil {
		return Advice{}, false
	}
	versions, err := versionsUpTo(ctx, c, d.GetSpec(), newest)
	if err != nil || len(versions) == 0 {
		return Advice{}, false
	}
	ids := instancesOf(d)
	allGone := len(ids) > 0
	for _, id := range slices.Concat(ids[min(1, len(ids)):], ids) {
		r, err := readRun(ctx, c, id)
		allGone = allGone && err == nil && r.Instance == nil
		if err != nil || r.Instance == nil {
			continue
		}
		b, err := breachOf(versions[0].Specification, versions, d.GetRule(), r, everyStep)
		if d.GetRule() == "" || err == nil && len(b.places) > 0 {
			return Advice{If: view.ShellWord(id) + " is right", Command: "spex spec amend --instance " + view.ShellWord(id)}, true
		}
	}
	mayBePurge := d.GetKind() == triage.RuleBroken || d.GetKind() == triage.Step
	if allGone && mayBePurge {
		return Advice{If: "a purge of these instances has caused it", Command: "spex deviations mark fixed " + d.GetId()}, true
	}
	return Advice{}, false
}

// GlobalFlags returns the global flags that a command was given, each after a space. Ids are the same in every cluster and
// namespace, so advice without these flags could change another one.
func GlobalFlags(cmd *cobra.Command) string {
	var b strings.Builder
	cmd.InheritedFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Changed {
			return
		}
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			b.WriteString(" --" + f.Name + "=" + view.ShellWord(value))
		}
	})
	return b.String()
}
