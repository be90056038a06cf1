package view

import (
	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// PossibleJSON is a fault that an instance has by the versions and times of its steps, and that the evidence does not prove.
type PossibleJSON struct {
	ID          string          `json:"id"`             // for `spex deviations` and `spex deviations mark`
	Title       string          `json:"title"`          // what may deviate
	Kind        string          `json:"kind"`           // `deviation`, `rule_broken`, `rule_overdue` or `timeout`; empty for those that had no room for a name
	Transition  *TransitionJSON `json:"transition"`     // null for a rule; for a timeout, it has only `from`
	Rule        string          `json:"rule"`           // empty unless it is about a rule
	Reason      string          `json:"reason"`         // `close_steps`, `same_version`, `two_reporters`, `clocks`, `source_clock`, `no_log_place`, `no_time`, `search_limit`, or the reason of a missing step
	Explanation string          `json:"explanation"`    // the fault, in the sentence that a proved deviation has; empty if that is not known
	Why         string          `json:"why"`            // why it is not proved, in a sentence
	Remedy      string          `json:"remedy"`         // what would decide it
	Seqs        []uint64        `json:"seqs,omitempty"` // only for an instance: the first step at fault, and the newest ones
}

// PossibleToJSON converts a possible deviation.
func PossibleToJSON(p *client.PossibleDeviation) PossibleJSON {
	out := PossibleJSON{
		ID: p.GetId(), Title: p.GetTitle(), Rule: p.GetRule(), Reason: p.GetReason(), Why: p.GetWhy(), Remedy: p.GetRemedy(), Seqs: p.GetSeqs(),
		Explanation: p.GetExplanation(),
	}
	if p.GetKind() != 0 {
		out.Kind = KindName(p.GetKind())
	}
	if t := p.GetTransition(); t != nil {
		out.Transition = new(TransitionToJSON(t))
	}
	return out
}

// Caption names the possible deviation among findings of other kinds.
func (p PossibleJSON) Caption() string { return "possible deviation: " + p.Title }

// Notes returns what a history shows at a step that is at fault.
func (p PossibleJSON) Notes() []string {
	if p.Explanation == "" {
		return []string{p.Caption(), p.Why, p.Remedy}
	}
	return []string{p.Caption(), p.Explanation, p.Why, p.Remedy}
}

// IsPossible reports whether a blind spot is a possible deviation.
func IsPossible(b *spexv1.BlindSpot) bool { return b.GetPossible() != nil }
