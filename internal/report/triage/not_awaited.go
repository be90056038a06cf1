package triage

import (
	"fmt"
	"slices"
	"time"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TimeLimit names the deadline of a Rule, or the timeout that a State has of its own. The zero value names the transition timeout.
type TimeLimit struct{ Rule, State string }

func (l TimeLimit) String() string {
	switch {
	case l.Rule != "":
		return fmt.Sprintf("rule %q", l.Rule)
	case l.State != "":
		return fmt.Sprintf("the timeout in state %q", l.State)
	}
	return "the transition timeout"
}

// NotAwaited returns the blind spot of a drill that has ended before this limit has run out. Its id is not that of the deviation
// which a missed limit is, so its mark excuses no deviation.
func (l TimeLimit) NotAwaited(spec string) *spexv1.BlindSpot {
	b := &spexv1.BlindSpot{Kind: NotAwaited, Spec: spec, Rule: l.Rule, Reason: l.State, State: Open}
	identify(b)
	b.Title = "a drill cannot wait for " + l.String()
	return b
}

// timeLimits returns the time limits of all versions, each once.
func (s Spec) timeLimits() (limits []TimeLimit) {
	add := func(l TimeLimit) {
		if !slices.Contains(limits, l) {
			limits = append(limits, l)
		}
	}
	for _, v := range s.Versions {
		for _, r := range v.Definition.GetRules() {
			if len(r.GetExpect()) > 0 {
				add(TimeLimit{Rule: r.GetName()})
			}
		}
		for _, t := range v.Definition.GetTimeouts() {
			if t.GetTimeout() != nil {
				add(TimeLimit{State: t.GetState()})
			}
		}
		if v.Definition.GetTransitionTimeout() != nil {
			add(TimeLimit{})
		}
	}
	return limits
}

// addNotAwaited adds the blind spots of the kind NotAwaited that are known, or whose ids req names, as a request to mark them does.
// The others are open only in the report of a drill.
func (f ListInput) addNotAwaited(resp *spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest, now time.Time) {
	for _, c := range resp.Checked {
		spec := f.Specs[c.Spec]
		for _, limit := range spec.timeLimits() {
			b := limit.NotAwaited(c.Spec)
			d := AsDeviation(b)
			spec.Judge(d, nil, now)
			b.State, b.Triage, b.Text = d.State, d.Triage, "A drill may end before "+limit.String()+" is met or missed."
			if b.State == Known {
				resp.MarkedBlindSpots = append(resp.MarkedBlindSpots, b)
			} else if slices.Contains(req.GetIds(), b.Id) {
				resp.BlindSpots = append(resp.BlindSpots, b)
			}
		}
	}
}
