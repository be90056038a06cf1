package fsm

import (
	"slices"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file tells readers which steps and instances are unchecked. The judge stores ok for whatever it does not accuse. Nothing here is
// stored or read by the judge, so a change needs no feature level.

// ShownConformance returns the conformance that the sender of a request is told.
func (r *StepResult) ShownConformance() string {
	return conformance.Shown(r.Conformance, r.Doubt != "" || uncheckedFinding(r.Findings) != nil)
}

// ShownConformance returns the conformance that readers of a history are told.
func (s *StepView) ShownConformance() string {
	return conformance.Shown(s.Conformance, s.Doubt != "" || s.possible != nil || uncheckedFinding(s.Findings) != nil)
}

// ShownConformance returns the conformance that readers of an instance are told.
func (v *InstanceView) ShownConformance() string {
	return conformance.Shown(v.Conformance, len(v.NotChecked()) > 0)
}

// uncheckedFinding returns the first finding which says that something could not be checked, or nil.
func uncheckedFinding(findings *judge.Findings) *typesv1.Finding {
	for _, f := range findings.List() {
		if f.Kind == rules.Unchecked && !f.Withdrawn {
			return f
		}
	}
	return nil
}

// uncheckedTexts says why a request with an outcome is unchecked.
var uncheckedTexts = map[ledger.Outcome]string{
	ledger.NeverBegun:     "The step is skipped, and is not checked: Spex knows no instance that it could belong to.",
	ledger.OutOfOrder:     "The step is dropped, and counts as not checked: the instance has taken a later step, and this one cannot take its place before that.",
	ledger.MaybeErased:    "The step is dropped, and counts as not checked: it may belong to an instance that was erased.",
	ledger.MaybeRepeated:  "The step is dropped, and counts as not checked: its row may have counted before.",
	ledger.TooLate:        "The step came too late to take its place, so its order is not checked: send steps sooner.",
	ledger.DataDiffers:    "A service and a source have reported the step with different data. Spex has not checked all of their values.",
	ledger.DeletedEarly:   "The instance is deleted, and its open deadline or timeout is not checked.",
	ledger.SameState:      "The step only repeats the state, and is not checked: name its action, which rules need.",
	ledger.Merged:         "A service and a log have reported the action at nearly one time. Spex has taken that for one step, but it may be two.",
	ledger.NoEarlierState: "The change has only adopted the instance, and is not checked: nothing tells the state before it.",
}

// doubtAboutTime says why the time of the step st, which has the sequence number seq, leaves it unchecked, or returns "". impossible is the
// last step of its instance with a time that cannot be true. unplaced is set if a step of the instance came too late to get its rank.
func doubtAboutTime(st *judge.Step, seq, impossible uint64, unplaced bool) string {
	switch {
	case seq == impossible, seq < impossible && (st.Extra.GetMisdated() || st.EventTime > st.Time+rules.Skew || st.IsDatedAhead()):
		return "The event time of the step cannot be true: check the clock and the time zone of its sender."
	case unplaced && st.HasFlag(judge.ArrivedLate) && !st.HasFlag(judge.Movable):
		return uncheckedTexts[ledger.TooLate]
	}
	return ""
}

// doubtAboutRequest returns the field Doubt of the response res, whose step belongs to the live instance of rec. Besides its own step, a
// request answers for the implied step, beginning or adoption that it has stored before that, and for a race with a step that arrived first.
func (s *Shard) doubtAboutRequest(rec *judge.InstanceRecord, res *StepResult) string {
	in, h, seq := rec.Live, &rec.Live.History, res.Ref.Seq
	if in.Possible == nil && in.Rules.GetUnchecked() == 0 && in.Rules.GetImpossibleSeq() == 0 {
		return ""
	}
	if !h.Has(seq) {
		return "The history no longer has the step, and its instance is not fully checked."
	}
	st, companion := h.At(seq), h.Before(seq)
	began := res.Effect == typesv1.Effect_EFFECT_BEGAN || res.Effect == typesv1.Effect_EFFECT_ADOPTED
	isOwnBeginning := began && companion == 1
	cameWithStep := h.Has(companion) && (isOwnBeginning || h.At(companion).Kind == judge.StepImplied)
	if !cameWithStep {
		companion = 0
	}
	for _, d := range in.PossibleDeviations().Named() {
		answersFor := func(atFault uint64) bool {
			raced := possible.OutcomeOf(d) == ledger.OrderUnknown && atFault < seq && h.Has(atFault) &&
				st.Happened() != 0 && st.Happened() <= h.At(atFault).Happened()
			return atFault == seq || atFault == companion || raced
		}
		if slices.ContainsFunc(d.Seqs, answersFor) {
			words := possible.InWords(rec.Spec.Name, d)
			return possible.Sentence(words) + " " + words.Remedy
		}
	}
	if companion != 0 {
		if f := uncheckedFinding(h.At(companion).Findings); f != nil {
			return s.judge.Spec(in.Spec).RuleSet.Explain(f, rec.Key.ID).Explanation
		}
	}
	return doubtAboutTime(st, seq, in.Rules.GetImpossibleSeq(), in.Possible.GetUnplaced())
}
