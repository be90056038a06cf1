package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A deletion, and a record that repeats a state, store no step. Most are ignored on purpose. This file counts those as not checked on which
// a check depends.

// countEarlyDeletion counts the deletion c as not checked if the live instance of rec still awaits a step, and the mapping does not say in
// which states rows may be deleted. It is no deviation, since the row may have moved to a place where the step still comes.
func (s *Shard) countEarlyDeletion(rec *judge.InstanceRecord, c *statev1.Step) {
	unasked := s.machine.Level >= feature.ListedDrops && c.GetObservation().GetReading().GetUnasked()
	if unasked && s.judge.AwaitsStep(rec.Live) {
		s.outcomes.current.dropped = ledger.DeletedEarly
		s.outcomes.current.detail = fmt.Sprintf("The last one was deleted in the state %q.", rec.Live.State)
	}
}

// countEarlyPruning counts the live instance of rec, which is about to be pruned, as not checked if its transition timeout has yet to pass.
// A specification that names the state as prunable has asked for that.
func (s *Shard) countEarlyPruning(rec *judge.InstanceRecord) {
	prunesAll := s.judge.Spec(rec.Spec).TimeSettings.Prunable == typesv1.PrunableStates_KIND_ALL
	if s.machine.Level < feature.ListedDrops || !prunesAll || !s.judge.AwaitsStep(rec.Live) {
		return
	}
	key := ledger.OutcomeKey(rec.Key.Namespace, rec.Spec.Name, "", ledger.DeletedEarly)
	s.judge.Ledger.CountOne(key, s.machine.Now, &statev1.ReportRecord{Time: s.machine.Now, Step: rec.Live.Ref(rec.Key).Proto()})
	s.judge.Ledger.Describe(key, fmt.Sprintf("The last one was pruned in the state %q.", rec.Live.State))
}

// doubtRepeat deals with the observation c, which has repeated the state of the live or pruned instance of rec. If c names only that state,
// it may stand for a step that keeps it, such as a second refund. The instance then lacks that step, and c is not checked if a rule names
// the action.
func (s *Shard) doubtRepeat(rec *judge.InstanceRecord, version *judge.SpecVersionState, c *statev1.Step, arrived int64) {
	onlyLetsTimePass := c.GetQuietUntil() != 0 && c.GetEventTime() == 0
	if s.machine.Level < feature.ListedDrops || onlyLetsTimePass {
		return
	}
	var ruled []string
	for _, action := range loopsOf(rec, version, c) {
		if version.RuleSet.Mentions(action) {
			ruled = append(ruled, action)
		}
		if rec.Live != nil && version.NeedsLoop(c.GetToState(), action) {
			step := proto.CloneOf(c)
			step.Action = action
			s.missingSteps().recordStep(step, missingstep.NoAction, arrived)
		}
	}
	if len(ruled) > 0 {
		s.outcomes.current.dropped = ledger.SameState
		s.outcomes.current.detail = fmt.Sprintf("The last one repeated %q, and may have been %s.", c.GetToState(), wording.List(ruled, "or"))
	}
}

// inferredStepsBehind returns the sequence numbers of the recent steps that have named only a state, if a new step goes before others.
func (p *stepPipeline) inferredStepsBehind(at insertionPoint) []uint64 {
	if at.kind == atEnd || p.entry.Level < feature.ListedDrops {
		return nil
	}
	h := &p.in.History
	return slices.DeleteFunc(h.UpTo(p.in.Latest(), judge.MaxReplayed), func(seq uint64) bool {
		st := h.At(seq)
		serviceNamesActions := st.HasFlag(judge.FromSource) && p.rec.SharedWithService()
		return st.Kind != judge.StepInferred || serviceNamesActions
	})
}

// doubtSetAside calls doubtRepeat for those of some inferred steps that a late step has turned into repeats of a state.
func (p *stepPipeline) doubtSetAside(inferred []uint64) {
	for _, seq := range inferred {
		h := &p.in.History
		if h.Has(seq) && h.At(seq).Kind == judge.StepSetAside {
			st := h.At(seq)
			repeat := &statev1.Step{Key: p.rec.Key.Proto(), ToState: st.T.To, EventTime: st.Happened(), Data: string(st.Data)}
			p.shard.doubtRepeat(p.rec, p.version, repeat, st.Time)
		}
	}
}

// loopsOf returns the actions that the observation c may stand for, if it has only repeated the state of the instance of rec.
func loopsOf(rec *judge.InstanceRecord, version *judge.SpecVersionState, c *statev1.Step) []string {
	o := c.GetObservation()
	isMapped := o.GetReading().GetMapping() != 0 && o.GetReading().GetOutbox() == 0
	switch {
	case c.GetAction() != "", c.GetToState() == "":
		return nil
	case o.GetPosition() != nil && rec.SharedWithService(): // the service names its actions
		return nil
	case isMapped:
		return o.GetReading().GetLoops()
	case o.GetMode() >= statev1.Observation_MODE_BEGINS && !o.GetReading().GetWholeHistory():
		return nil
	}
	// A program may send data without an action to tell the values that rules read as previous ones.
	return version.Table().Loops(c.GetToState(), !version.RuleSet.FollowsAll(rules.Data(c.GetData())))
}
