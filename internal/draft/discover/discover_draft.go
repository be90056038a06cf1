package discover

import (
	"context"
	"fmt"
	"time"

	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Discoveries discover several specifications of a mapping in one run.
type Discoveries []*Discovery

// NewDiscoveries returns a Discovery for each of some specifications of a mapping. With rules, their drafts get rules and timeouts.
func NewDiscoveries(m *mapping.Mapping, names []string, rules bool) (all Discoveries) {
	for _, name := range names {
		d := newDiscovery(name)
		if d.notation = m.Notation(); rules {
			d.kept = &keptInstances{open: map[string]*keptInstance{}}
		}
		all = append(all, d)
	}
	return all
}

// Look takes a step; see ingest.Options.Look.
func (all Discoveries) Look(at source.Place, step *spexv1.TransitionRequest) error {
	for _, d := range all {
		if err := d.look(at, step); err != nil {
			return err
		}
	}
	return nil
}

// Draft returns the specification of what was seen until now, with a comment on each transition. progress may be nil.
func (d *Discovery) Draft(ctx context.Context, now time.Time, progress *mine.Progress) (*mine.Draft, error) {
	s, err := d.result()
	if err != nil {
		return nil, err
	}
	var seen *mine.Seen
	if d.kept != nil {
		seen = &mine.Seen{
			Count: len(d.kept.all), Instance: func(i int) mine.Instance { return d.instance(i, now) }, Notation: d.notation, Progress: progress,
			Advice: d.Advice.Advice, AllRules: d.AllRules,
		}
	}
	draft, err := mine.NewDraft(ctx, s, &d.traffic, seen)
	if err != nil {
		return nil, err
	}
	draft.Text = fmt.Appendf(nil, "# Discovered in %d steps. Remove what must not happen, and add what is allowed but was not seen.\n%s", d.Steps, draft.Text)
	if d.kept != nil && d.kept.left > 0 {
		draft.Notes = append(draft.Notes, fmt.Sprintf("rules were neither mined from nor checked against %d steps and rows, for which there was no room", d.kept.left))
	}
	return draft, nil
}

// Judge counts the instances that began or took a step, and those of them that deviate from a specification. d must keep instances
// for rules.
func (d *Discovery) Judge(s *spec.Specification, now time.Time) (h mine.HeldOut, err error) {
	err = d.judge(s, now, func(in *mine.Instance, findings []logcheck.Finding) {
		if in.Bare() {
			return
		}
		h.Instances++
		if mine.Flags(findings) {
			h.Flagged++
		}
	})
	return h, err
}

// judge calls visit with the findings of each instance.
func (d *Discovery) judge(s *spec.Specification, now time.Time, visit func(*mine.Instance, []logcheck.Finding)) error {
	def, err := compile.Specification(s.Proto())
	if err != nil {
		return err
	}
	judge, err := logcheck.NewPlanJudge(def)
	if err != nil {
		return err
	}
	for i := range d.kept.all {
		in := d.instance(i, now)
		visit(&in, judge.CheckPlan(&in.Plan, in.Until))
	}
	return nil
}
