package api

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// rows checks the fields past, once and links of a request that has one of them.
func (c *checks) rows(r *spexv1.TransitionRequest) {
	if len(r.Links) > spec.MaxLinks {
		c.add(OverLimit("links", fmt.Sprintf("has %d identifiers, the limit is %d", len(r.Links), spec.MaxLinks), "send the newest ones"))
	}
	for i, id := range r.Links {
		if spec.CheckIdentifier("links", id) != nil {
			c.add(spec.CheckIdentifier(fmt.Sprintf("links[%d]", i), id))
		}
	}
	if r.Past != nil {
		c.past(r.Past)
	}
	switch alone := protocol.Alone(r); {
	case r.Position == nil:
		c.add(Malformed("position", "is empty although past, once or links is set", "give the place of the record in its source, so that it is not applied again later"))
	case r.Once != nil && r.Once.Key == 0:
		c.add(Malformed("once.key", "is 0", "give a hash of the row and the action"))
	case alone && !r.SkipUnknown:
		c.add(Malformed("skip_unknown", "is not set although action and to_state are empty", "set it: a past or links alone begin no instance"))
	case alone && (r.Once != nil && !r.Once.Ends || r.FromState != "" || len(r.After) > 0):
		c.add(Malformed("action", "is empty, and so is to_state", "name the step that once, from_state or after is about, or leave these out"))
	case r.Past.GetContinues() && !alone:
		c.add(Malformed("past.continues", "is set in a request with a step", "send the later parts of a past without action and to_state"))
	case r.Past != nil && !alone && !r.Snapshot && !r.Resync && !r.Forget && (!r.Past.More || len(r.Past.Steps) > 0):
		c.add(Malformed("past", "of an ordinary step must have more, and no steps", "send the steps with snapshot or resync, or without action and to_state"))
	}
}

func (c *checks) past(p *typesv1.Past) {
	if n := len(p.Steps); n > spec.MaxPastSteps {
		c.add(OverLimit("past.steps", fmt.Sprintf("has %d steps, the limit is %d", n, spec.MaxPastSteps), "send the past in parts, with more and continues"))
		return
	}
	if n := len(p.Actions) + len(p.OpeningActions); n > spec.MaxPastSteps {
		c.add(OverLimit("past", fmt.Sprintf("names %d actions, the limit is %d", n, spec.MaxPastSteps), "send a past for some of them, and then one for the others"))
		return
	}
	if p.FinalAction != "" {
		c.add(spec.CheckAction("past.final_action", p.FinalAction))
	}
	for _, action := range p.Actions {
		c.add(spec.CheckAction("past.actions", action))
	}
	for _, action := range p.OpeningActions {
		if c.add(spec.CheckAction("past.opening_actions", action)); slices.Contains(p.Actions, action) {
			c.add(Malformed("past.opening_actions", fmt.Sprintf("has %q, and so has past.actions", action), "give an action either its whole past or opening values"))
		}
	}
	for i := 0; i < len(p.Steps) && c.err == nil; i++ {
		st := p.Steps[i]
		if c.add(spec.CheckAction("past.steps.action", st.GetAction())); c.err != nil {
			return
		}
		c.add(spec.CheckData(st.Data))
		c.eventTime("past.steps.event_time", &st.EventTime)
		if !p.Continues && !slices.Contains(p.Actions, st.Action) && !slices.Contains(p.OpeningActions, st.Action) {
			c.add(Malformed(fmt.Sprintf("past.steps[%d].action", i), fmt.Sprintf("is %q, which the past does not name", st.Action), "add it to past.actions or past.opening_actions"))
		}
	}
}

// pastIsKnown reports whether a past has no unknown field, much faster than checkKnown.
func pastIsKnown(p *typesv1.Past) bool {
	return len(p.ProtoReflect().GetUnknown()) == 0 && !slices.ContainsFunc(p.Steps, func(st *typesv1.PastStep) bool {
		return len(st.ProtoReflect().GetUnknown())+len(st.GetEventTime().ProtoReflect().GetUnknown()) > 0
	})
}
