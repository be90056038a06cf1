package spec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/migration"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// trialJSON is the output of spec apply --dry-run for one file.
type trialJSON struct {
	File           string           `json:"file"`               // the file as it was given
	Name           string           `json:"name"`               // the name of the specification
	CurrentVersion uint64           `json:"current_version"`    // the version that new instances get now; 0 if there is none
	Learned        bool             `json:"learned"`            // true if the model is learned, and is not the specification itself
	ModelMode      string           `json:"model_mode"`         // the mode that the model would have; empty without a current version
	Instances      uint64           `json:"instances"`          // the instances that were examined
	Steps          uint64           `json:"steps"`              // their stored steps
	Complete       bool             `json:"complete"`           // false if --limit or a failed shard may have left instances out
	CutHistories   uint64           `json:"cut_histories"`      // the instances whose first steps are not stored
	Undecided      uint64           `json:"undecided_steps"`    // the steps of which the dry run cannot tell whether they would change
	Stranded       uint64           `json:"stranded_instances"` // the instances in a state that the file lacks
	Expired        uint64           `json:"expired_instances"`  // the instances that would be pruned at once after a migration
	ExpiryUnknown  uint64           `json:"expiry_unknown"`     // the instances of which the dry run cannot tell that
	Forbidden      uint64           `json:"forbidden"`          // the steps that would become forbidden
	Refused        uint64           `json:"refused"`            // the steps that name no state, and would have to
	Overdue        uint64           `json:"overdue"`            // the steps after which a deadline would pass
	Unchecked      uint64           `json:"unchecked"`          // the steps at which a new or changed rule could not be checked
	Allowed        uint64           `json:"allowed"`            // the forbidden steps that would become allowed
	NotOverdue     uint64           `json:"not_overdue"`        // the steps after which a deadline would no longer pass
	Changes        []stepChangeJSON `json:"changes"`            // these steps by their reason: up to 100, the most frequent first
	Truncated      bool             `json:"truncated"`          // true if there were more reasons, so that the counts in changes may be too low
}

// stepChangeJSON counts steps that would be judged differently for the same reason.
type stepChangeJSON struct {
	Kind       string               `json:"kind"`       // forbidden, refused, overdue, unchecked, allowed or not_overdue
	Transition *view.TransitionJSON `json:"transition"` // the transition, if it is the reason
	Rule       string               `json:"rule"`       // the rule, if it is the reason
	State      string               `json:"state"`      // the state, if its timeout is the reason
	Steps      uint64               `json:"steps"`      // how many steps
	Examples   []changedStepJSON    `json:"examples"`   // up to 3 steps

	RuleTitle string `json:"rule_title,omitempty"` // the first sentence of the description of its rule, if there is one
}

// changedStepJSON is a step that would be judged differently.
type changedStepJSON struct {
	Instance    string `json:"instance"`    // the identifier of the instance
	Seq         uint64 `json:"seq"`         // the number of the step
	Explanation string `json:"explanation"` // what would be found; for allowed and not_overdue, what was found
}

func trySpecs(ctx context.Context, a *cli.App, c *client.Client, files []string, specs []*spec.Specification, limit uint64) error {
	out := []trialJSON{}
	var failure error
	var worse uint64
	progress := a.StartProgress(func() string { return "the shards judge their histories" })
	for i, s := range specs {
		resp, err := c.TrySpecification(ctx, s.Request(), limit)
		if resp != nil {
			if version := resp.GetCurrentVersion(); s.ModelByDefault && version != 0 {
				current, _, _ := c.GetSpecification(ctx, s.Name, version) // only a remark depends on it
				s = s.Replacing(current)
			}
			t := trialToJSON(files[i], s, resp)
			t.addRuleTitles(ctx, c, s.Proto())
			out, worse = append(out, t), worse+t.Forbidden+t.Refused+t.Overdue
		}
		if err != nil {
			failure = fmt.Errorf("%s: %w", files[i], err)
			break
		}
	}
	progress.Stop()
	err := a.Emit(out, func(w io.Writer, p cli.Painter) {
		for i, t := range out {
			if i > 0 {
				cli.Println(w, "")
			}
			t.draw(w, p, limit)
		}
	})
	if err = errors.Join(failure, err); err == nil && worse > 0 {
		return cli.AnswerNo("stored steps would become forbidden, refused or overdue")
	}
	return err
}

func trialToJSON(file string, s *spec.Specification, r *spexv1.TrySpecificationResponse) trialJSON {
	n := r.GetChangedSteps()
	t := trialJSON{
		File: file, Name: s.Name, CurrentVersion: r.GetCurrentVersion(), Learned: !lookup.Judges(s.Proto()),
		Instances: r.GetInstances(), Steps: r.GetSteps(), Complete: r.GetNextPageToken() == "" && len(r.GetFailures()) == 0,
		CutHistories: r.GetCutHistories(), Undecided: r.GetUndecidedSteps(), Stranded: r.GetStrandedInstances(),
		Forbidden: n["forbidden"], Refused: n["refused"], Overdue: n["overdue"], Unchecked: n["unchecked"], Allowed: n["allowed"], NotOverdue: n["not_overdue"],
		Changes: cli.MapSlice(r.GetChanges(), stepChangeToJSON), Truncated: r.GetTruncated(),
	}
	if migration.Retention(s.Proto()) != "" {
		t.Expired, t.ExpiryUnknown = r.GetExpiredInstances(), r.GetInstances()-r.GetExpiryExamined()
	}
	if r.GetModelMode() != 0 {
		t.ModelMode = view.ModeName(r.GetModelMode())
	}
	return t
}

// addRuleTitles takes the titles from the file, and for deviations that would end from the current version.
func (t *trialJSON) addRuleTitles(ctx context.Context, c *client.Client, file *typesv1.Specification) {
	current := sync.OnceValue(func() *typesv1.Specification {
		def, _, _ := c.GetSpecification(ctx, t.Name, t.CurrentVersion) // without it, rules go by their names
		return def
	})
	for i, change := range t.Changes {
		def := file
		ends := change.Kind == "allowed" || change.Kind == "not_overdue"
		if ends && change.Rule != "" {
			def = current()
		}
		for _, r := range def.GetRules() {
			if r.GetName() == change.Rule {
				t.Changes[i].RuleTitle = wording.Title(r.GetDescription())
			}
		}
	}
}

func stepChangeToJSON(c *spexv1.StepChange) stepChangeJSON {
	out := stepChangeJSON{Kind: c.GetKind(), Rule: c.GetRule(), State: c.GetState(), Steps: c.GetSteps()}
	if c.GetTransition() != nil {
		out.Transition = new(view.TransitionToJSON(c.GetTransition()))
	}
	out.Examples = cli.MapSlice(c.GetExamples(), func(e *spexv1.ChangedStep) changedStepJSON {
		return changedStepJSON{Instance: e.GetInstance(), Seq: e.GetSeq(), Explanation: e.GetExplanation()}
	})
	return out
}

func (t trialJSON) draw(w io.Writer, p cli.Painter, limit uint64) {
	if t.CurrentVersion == 0 {
		cli.Printf(w, "%s: nothing is applied; the specification is new, and has no histories to examine\n", t.Name)
		return
	}
	cli.Printf(w, "%s: nothing is applied; examined %s of %s\n", t.Name, cli.Plural(t.Steps, "step"), cli.Plural(t.Instances, "instance"))
	t.drawGaps(w, limit)
	if t.Expired > 0 {
		cli.Printf(w, "\n%s would be pruned at once after 'spex spec migrate'\n", cli.Plural(t.Expired, "instance"))
	}
	if len(t.Changes) == 0 {
		cli.Printf(w, "\nfound no step that would be judged differently\n")
	}
	section := func(kind string, n uint64, heading cli.Painted, tense string) {
		if n > 0 {
			cli.Printf(w, "\n%s would %s\n", cli.Plural(n, "step"), heading)
		}
		for _, c := range t.Changes {
			if c.Kind == kind {
				c.draw(w, tense)
			}
		}
	}
	section("forbidden", t.Forbidden, p.Paint(cli.Bad, "become forbidden"), "")
	section("refused", t.Refused, p.Paint(cli.Bad, "be refused"), "")
	section("overdue", t.Overdue, p.Paint(cli.Bad, "become overdue"), "")
	section("unchecked", t.Unchecked, "be unchecked", "")
	section("allowed", t.Allowed, p.Paint(cli.Good, "become allowed"), "until now: ")
	section("not_overdue", t.NotOverdue, p.Paint(cli.Good, "no longer be overdue"), "until now: ")
}

// drawGaps writes what the dry run could not see.
func (t trialJSON) drawGaps(w io.Writer, limit uint64) {
	note := func(applies bool, format string, args ...any) {
		if applies {
			cli.Printf(w, "  "+format+"\n", args...)
		}
	}
	note(!t.Complete && limit > 0 && t.Instances >= limit, "there may be more instances: --limit 0 examines all")
	note(t.CutHistories > 0, "the first steps of %s are not stored: new totals are unchecked there, and deadlines may be missed", cli.Plural(t.CutHistories, "instance"))
	note(t.Learned && t.ModelMode == "sealed", "the model is learned: steps were judged with the transitions that it would take over")
	note(t.Learned && t.ModelMode != "sealed", "the model would not be sealed: steps were judged by their actions and rules, not by their states")
	note(t.Undecided > 0, "cannot tell whether %s would change", cli.Plural(t.Undecided, "step"))
	note(t.ExpiryUnknown > 0, "cannot tell whether %s would be pruned: a history is too long", cli.Plural(t.ExpiryUnknown, "instance"))
	note(t.Stranded > 0, "the file lacks the state of %s, which 'spex spec migrate' would leave behind", cli.Plural(t.Stranded, "instance"))
	note(t.Truncated, "there are too many reasons to list all, and their counts may be too low")
}

// title names the deviation that would begin or end. A refused step and an unchecked rule are no deviations.
func (c stepChangeJSON) title() string {
	switch {
	case c.Transition != nil && c.Kind == "refused":
		return c.Transition.Show()
	case c.Transition != nil:
		return triage.StepCaption(client.ConformanceForbidden, model.Transition(*c.Transition))
	case c.Rule == "":
		return triage.TimeoutCaption(c.State)
	case c.Kind == "unchecked":
		return "rule " + c.Rule
	case c.Kind == "overdue", c.Kind == "not_overdue":
		return triage.Caption(&spexv1.DeviationInfo{Kind: triage.RuleOverdue, Rule: c.Rule, RuleTitle: c.RuleTitle})
	}
	return triage.Caption(&spexv1.DeviationInfo{Kind: triage.RuleBroken, Rule: c.Rule, RuleTitle: c.RuleTitle})
}

func (c stepChangeJSON) draw(w io.Writer, tense string) {
	cli.Printf(w, "  %s: %s", c.title(), cli.Plural(c.Steps, "step"))
	lead := ", such as"
	for _, e := range c.Examples {
		cli.Printf(w, "%s %s step %d", lead, e.Instance, e.Seq)
		lead = ","
	}
	if cli.Println(w, ""); len(c.Examples) > 0 {
		cli.Printf(w, "    %s%s\n", tense, c.Examples[0].Explanation)
	}
}
