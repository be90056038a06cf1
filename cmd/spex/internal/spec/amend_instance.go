package spec

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/falsealarm"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// rightInstanceJSON is the answer of spec amend --instance.
type rightInstanceJSON struct {
	Instance       string           `json:"instance"`        // its id
	Specs          []falseAlarmJSON `json:"specs"`           // the specifications in which it or its rows have deviated
	Mapping        string           `json:"mapping"`         // the file of its mapping; empty without one
	MappingWritten bool             `json:"mapping_written"` // that file was changed; never with `--dry-run`
	MappingChanges []string         `json:"mapping_changes"` // the changes of that file, in words
	Outcomes       []outcomeJSON    `json:"outcomes"`        // what becomes of its deviations
}

// outcomeJSON is a deviation of an accepted instance.
type outcomeJSON struct {
	ID        string   `json:"id"`        // the id of the deviation
	Title     string   `json:"title"`     // what deviates, in words
	State     string   `json:"state"`     // the state that it has afterwards, or would have
	Remaining []string `json:"remaining"` // its instances that are neither excused nor covered by an earlier mark

	RuleTitle string `json:"rule_title,omitempty"` // the first sentence of the description of its rule, if there is one
}

// rightInstance is a run of spec amend --instance. It prepares everything before it changes anything, and each change can be repeated.
type rightInstance struct {
	falsealarm.Acceptance
	flags amendFlags
	app   *cli.App
	specs []*falseAlarm
	// mapping is as its file has it, or nil.
	mapping *amend.Mapping
	out     rightInstanceJSON
}

// acceptInstance runs spec amend --instance.
func (f amendFlags) acceptInstance(ctx context.Context, a *cli.App, search falsealarm.Search) error {
	if err := api.CheckMark(f.mark("0000000000")); err != nil {
		return cli.Usagef("%v", api.ErrorOf(err).Message)
	}
	return a.WithClient(ctx, func(c *client.Client) error {
		r := &rightInstance{flags: f, app: a, out: rightInstanceJSON{Instance: f.instance, Outcomes: []outcomeJSON{}}}
		r.Client, r.Unless = c, f.unless
		if err := r.prepare(ctx, search); err != nil {
			return err
		}
		err := r.carryOut(ctx)
		if err != nil {
			err = fmt.Errorf("the alarm has not ended, so run the command again: %w", err)
		}
		r.out.Specs = cli.MapSlice(r.specs, func(s *falseAlarm) falseAlarmJSON { return s.out })
		r.out.MappingChanges = []string{}
		if r.Mapping != nil {
			r.out.MappingChanges = append(r.out.MappingChanges, r.Mapping.Changes...)
		}
		return errors.Join(err, a.Emit(r.out, r.draw))
	})
}

// prepare amends the documents in memory.
func (r *rightInstance) prepare(ctx context.Context, search falsealarm.Search) error {
	id := r.flags.instance
	got, err := r.Client.Get(ctx, id)
	if err != nil {
		return err
	}
	if r.out.Mapping, r.mapping, err = search.Mapping(got.GetInstance().GetSpec()); err != nil {
		return err
	}
	now, err := view.ClusterClock(ctx, r.app, r.Client)
	if err != nil {
		return err
	}
	r.Mapping = r.mapping
	r.Comment = acceptedComment(r.flags.owner, now(), cmp.Or(r.flags.reason, "a false alarm")+"; "+id+" is right")
	r.Open = func(ctx context.Context, name string) (*falsealarm.Editor, error) {
		s := &falseAlarm{flags: r.flags, app: r.app, client: r.Client, hasMapping: r.mapping != nil, out: falseAlarmJSON{Name: name}}
		r.specs = append(r.specs, s)
		err := s.open(ctx, search)
		return s.editor, err
	}
	r.List = func(ctx context.Context, name string) ([]*spexv1.DeviationInfo, error) {
		resp, err := falsealarm.ListDeviations(ctx, r.app, r.Client, &spexv1.ListDeviationsRequest{Spec: name, Limit: api.MaxDeviations})
		if resp.GetListTruncated() { // a marked deviation may be missing
			return nil, cli.AnswerNo("%q has too many deviations to tell whether a marked one would be excused, so nothing is changed: "+
				"end a deviation for all its instances with --accept", name)
		}
		return resp.GetList(), err
	}
	if err := r.Accept(ctx, id); err != nil {
		return err
	}
	if len(r.Accepted) == 0 && r.Mapping == r.mapping {
		return cli.AnswerNo("%s has no deviation in its kept steps: 'spex instance get %s' shows them", id, view.ShellWord(id))
	}
	for _, s := range r.specs {
		for _, d := range r.Accepted {
			if d.GetSpec() == s.out.Name {
				s.out.Deviations = append(s.out.Deviations, d.GetId())
			}
		}
	}
	r.specs = slices.DeleteFunc(r.specs, func(s *falseAlarm) bool { return len(s.out.Deviations) == 0 })
	for _, s := range r.specs {
		if err := s.close(); err != nil {
			return err
		}
	}
	return nil
}

// carryOut changes the mapping after the migrations, so that the rows which ingest then reads fill the totals of the new rules.
func (r *rightInstance) carryOut(ctx context.Context) error {
	if r.flags.dryRun {
		return r.settle(ctx)
	}
	r.app.EndsSlowly("applying the amended files", nil)
	for _, s := range r.specs {
		if err := s.apply(context.WithoutCancel(ctx)); err != nil { // Ctrl-C must not come between a file and the cluster
			return err
		}
	}
	var failures error
	for _, s := range r.specs {
		failures = errors.Join(failures, s.migrate(ctx))
	}
	if err := errors.Join(failures, r.writeMapping()); err != nil {
		return err
	}
	return r.settle(ctx)
}

func (r *rightInstance) writeMapping() error {
	lacksSteps := slices.ContainsFunc(r.specs, func(s *falseAlarm) bool { return s.unchecked > 0 })
	if r.mapping == nil || bytes.Equal(r.mapping.Document, r.Mapping.Document) && !lacksSteps {
		return nil
	}
	revised, err := r.Mapping.Revise()
	if err == nil {
		err = replaceFile(r.out.Mapping, r.mapping.Document, revised.Document)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", r.out.Mapping, err)
	}
	r.Mapping = revised
	r.out.MappingWritten = true
	return nil
}

// settle marks each deviation fixed that has no other instance left. An earlier mark keeps its owner, its note and its release.
func (r *rightInstance) settle(ctx context.Context) error {
	for _, d := range r.Accepted {
		remaining, err := r.Remaining(ctx, d)
		if err != nil {
			return err
		}
		outcome := outcomeJSON{ID: d.GetId(), Title: d.GetTitle(), RuleTitle: d.GetRuleTitle(), State: d.GetState(), Remaining: append([]string{}, remaining...)}
		closes := len(remaining) == 0 && (d.GetState() == triage.Open || d.GetState() == triage.Back)
		if closes {
			outcome.State = triage.Fixed
		}
		if closes && !r.flags.dryRun {
			mark := r.flags.mark(d.GetId())
			if t := d.GetTriage(); t.GetState() == triage.Fixed && t.GetByVersion() == 0 {
				mark.Owner, mark.Note, mark.Release = t.GetOwner(), t.GetNote(), t.GetRelease()
			}
			if _, err := r.Client.MarkDeviations(ctx, mark); err != nil {
				return err
			}
		}
		r.out.Outcomes = append(r.out.Outcomes, outcome)
	}
	for _, s := range r.specs {
		isLeft := func(o outcomeJSON) bool { return o.State != triage.Fixed && slices.Contains(s.out.Deviations, o.ID) }
		s.out.Fixed = !r.flags.dryRun && !slices.ContainsFunc(r.out.Outcomes, isLeft)
	}
	return nil
}

func (r *rightInstance) draw(w io.Writer, p cli.Painter) {
	for _, s := range r.specs {
		isUntouched := bytes.Equal(s.document, s.amended) && len(s.out.Warnings) == 0
		if !isUntouched || len(r.out.MappingChanges) == 0 { // else the change of the mapping is what ends its alarms
			s.draw(w, p)
		}
	}
	switch changes := r.out.MappingChanges; {
	case len(changes) > 0 && !r.out.MappingWritten:
		cli.Printf(w, "%s: nothing is written; these would be the changes\n", r.out.Mapping)
	case len(changes) > 0:
		cli.Printf(w, "%s: %s\n", r.out.Mapping, p.Paint(cli.Good, "amended"))
	}
	drawEffects(w, nil, r.out.MappingChanges)
	verb := "is"
	if r.flags.dryRun {
		verb = "would be"
	}
	for i, o := range r.out.Outcomes {
		others := ""
		if len(o.Remaining) > 0 {
			others = fmt.Sprintf(", for %s such as %s", cli.Plural(len(o.Remaining), "other instance"), o.Remaining[0])
		}
		cli.Printf(w, "%s %s %s%s: %s\n", o.ID, verb, o.State, others, triage.Caption(r.Accepted[i]))
	}
}
