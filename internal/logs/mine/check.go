package mine

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// maxChecked bounds the rules that are checked on the sample, and so those that a draft mentions.
const maxChecked = 3 * MaxProposed

// checker has candidates judged as 'spex log check' would.
type checker struct {
	base   *spec.Specification
	seen   Seen
	fields fields
	// refused counts the instances of the last run that the judge did not take to their end. refusal is about the first.
	refused int
	refusal string
}

// with returns the specification with some candidates.
func (k *checker) with(list ...*candidate) *spec.Specification {
	s := *k.base
	s.Timeouts, s.Data, s.Rules = map[string]time.Duration{}, map[string]typesv1.DataType{}, nil
	for _, c := range list {
		if c.form == timeoutForm {
			s.Timeouts[c.State] = c.Timeout
			continue
		}
		s.Rules = append(s.Rules, c.Rule.Rule)
		for _, f := range c.fields {
			s.Data[f.name] = f.kind
		}
	}
	s.Normalize()
	return &s
}

// acceptable names the first candidates that a specification can have without a warning, and returns them.
func (k *checker) acceptable(found []*candidate) (list []*candidate) {
	known, names, taken := len(compile.Warnings(k.base)), map[string]bool{}, map[bool]int{}
	for _, c := range found {
		isTimeout := c.form == timeoutForm
		if taken[isTimeout] == maxChecked {
			continue
		}
		c.name(names)
		s := k.with(c)
		if _, err := compile.Specification(s.Proto()); err == nil && len(compile.Warnings(s)) <= known {
			list, names[c.Name] = append(list, c), true
			taken[isTimeout]++
		}
	}
	return list
}

// run sets the support and the exceptions of candidates, from the instances at some places, or from all if that is nil.
func (k *checker) run(ctx context.Context, list []*candidate, places []int) error {
	s := k.with(list...)
	def, err := compile.Specification(s.Proto())
	if err != nil {
		return fmt.Errorf("check the proposed rules: %w", err)
	}
	judge, err := logcheck.NewPlanJudge(def)
	if err != nil {
		return fmt.Errorf("check the proposed rules: %w", err)
	}
	read, rewrites := fields{}, false
	for name := range s.Data {
		read[name], rewrites = k.fields[name], rewrites || k.fields[name].reader != nil
	}
	n, progress := k.seen.Count, cmp.Or(k.seen.Progress, &Progress{})
	if places != nil {
		n = len(places)
	}
	for _, c := range list {
		c.Support, c.Broken, c.Exceptions, c.Sampled = 0, 0, nil, n < k.seen.Count
	}
	progress.Done.Store(0)
	progress.Total.Store(int64(n))
	k.refused = 0
	for i := 0; i < n && ctx.Err() == nil; i++ {
		place := i
		if places != nil {
			place = places[i]
		}
		in := k.seen.Instance(place)
		if rewrites {
			in = read.rewritten(in)
		}
		k.judge(judge, list, &in)
		progress.Done.Store(int64(i + 1))
	}
	return ctx.Err()
}

func (k *checker) judge(judge *logcheck.Judge, list []*candidate, in *Instance) {
	findings := judge.CheckPlan(&in.Plan, in.Until)
	if last := len(findings) - 1; last >= 0 && findings[last].Kind == logcheck.Refused {
		if k.refused++; k.refused == 1 {
			k.refusal = fmt.Sprintf("%q: %s", in.ID, findings[last].Reason)
		}
	}
	// Of a past, Spex checks only the rules that read totals. For the others, its steps are played as if they came now.
	var ofRows []logcheck.Finding
	if len(in.Past.GetSteps()) > 0 {
		ofRows = judge.CheckPlan(rowsAsSteps(&in.Plan), time.Time{})
	}
	for _, c := range list {
		e, unchecked := c.exception(findings)
		if e == nil && c.Require != "" && !c.totals {
			if e, _ = c.exception(ofRows); e != nil {
				e.Existing = true
			}
		}
		if e != nil {
			if c.Broken++; c.Broken <= MaxExceptions {
				c.Exceptions = append(c.Exceptions, *e)
			}
		} else if !unchecked && c.appliesTo(&in.Plan, cmp.Or(in.Start.State, k.base.InitialState)) {
			c.Support++
		}
	}
}

func rowsAsSteps(p *logcheck.Plan) *logcheck.Plan {
	rows := &logcheck.Plan{Case: eventlog.Case{ID: p.ID, Meta: p.Meta}, Start: logcheck.Start{State: p.Start.State, Adopted: true}, After: 1}
	for i, row := range p.Past.Steps {
		rows.Events = append(rows.Events, eventlog.Event{Data: rules.Data(row.Data)})
		rows.Steps = append(rows.Steps, logcheck.Step{Action: row.Action, To: p.Start.State, Event: i})
	}
	return rows
}

// exception returns the first finding against a candidate, or nil and whether it was unchecked.
func (c *candidate) exception(findings []logcheck.Finding) (e *Exception, unchecked bool) {
	for i := range findings {
		switch f := &findings[i]; {
		case c.form == timeoutForm && (f.Kind != logcheck.Timeout || f.Step.To != c.State), c.form != timeoutForm && f.Rule != c.Name:
		case f.Kind == logcheck.Unchecked:
			unchecked = true
		default:
			return &Exception{ID: f.Case, Line: f.Line, Existing: f.Existing, Reason: f.Reason}, false
		}
	}
	return nil, unchecked
}

// appliesTo reports whether an instance had a step that a condition is about, met a deadline, or left the state of a timeout.
// first is the state in which it begins.
func (c *candidate) appliesTo(p *logcheck.Plan, first string) bool {
	waits, ready := c.form == timeoutForm && first == c.State, c.after == ""
	for _, st := range p.Steps {
		action := cmp.Or(st.Action, st.To)
		switch {
		case c.form == timeoutForm:
			if waits && st.To != c.State {
				return true
			}
			waits = st.To == c.State
		case waits && slices.Contains(c.Expect, action):
			return true
		case !slices.Contains(c.Actions, action):
		case c.Require != "":
			if ready {
				return true
			}
		case c.opens == nil, c.opens.field == nil && st.To == c.opens.value:
			waits = true
		case c.opens.field != nil:
			waits = strings.EqualFold(p.Meta[c.opens.field.name], c.opens.value)
		}
		ready = ready || action == c.after
	}
	for _, row := range p.Past.GetSteps() {
		if c.Require != "" && c.after == "" && c.form != balanceForm && c.form != earlierForm && slices.Contains(c.Actions, row.Action) {
			return true
		}
	}
	return false
}
