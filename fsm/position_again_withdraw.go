package fsm

import (
	"slices"
	"strings"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// beginReingest replaces an identifier, or notes that it stays, if a step is the first for it in a run that reads again. Otherwise it
// returns nil.
func (s *Shard) beginReingest(rec *instanceRecord, c *statev1.Step) *typesv1.ReadingResult {
	o := c.GetObservation()
	again := o.GetReading().GetAgain()
	if again == 0 || o.GetPosition() == nil || rec == nil || rec.positions == nil || slices.ContainsFunc(rec.positions.list, func(p sourcePosition) bool { return p.read.GetAgain() >= again }) {
		return nil
	}
	// The identifier may have been erased, and have come back with a later record.
	mayRevive := s.machine.level >= feature.ReadAgain && !beganAtPosition(rec, o.GetPosition()) && s.highWaterMarks.mayBeErased(rec.key, c)
	if !hasOnlyStepsOf(rec, o) || !beginsWithinReingest(rec, c) || mayRevive {
		s.editPosition(rec, len(rec.positions.list)-1, func(read *statev1.ReadRecord) { read.Again, read.Anew = again, false })
		own, known := rec.positions.of(o.GetPosition().GetSource())
		return &typesv1.ReadingResult{Kept: known && own.covers(positionOf(dedupePosition(o), "", 0)) || effectIfHadElsewhere(rec, c) != 0}
	}
	res := &typesv1.ReadingResult{ReplacedUntil: latestEventTime(rec, o.GetPosition().GetSource())}
	for _, p := range rec.positions.list {
		res.Replaced = append(res.Replaced, p.proto())
		s.outcomes.withdrawOutOfOrder(rec.key.Namespace, p)
	}
	var others []heldStep
	for _, st := range s.heldBy(rec.key).all() {
		foreign := s.machine.level >= feature.HeldApart && !st.openTo(rec, c.GetSpecs())
		comesAgain := sameMapping(st.cmd.GetObservation().GetPosition().GetSource(), o.GetPosition().GetSource())
		if foreign || s.machine.level >= feature.HeldCounted && !comesAgain {
			others = append(others, st)
		} else {
			s.outcomes.countRemoved(st, ledger.Repeated)
		}
	}
	if s.machine.level >= feature.ReadAgain && rec.live != nil {
		withdrawBeforeReingest(&s.judge, rec, c)
	}
	s.editRecord(rec.key, rec, func(rec *instanceRecord) {
		if rec.live != nil {
			s.endInstance(rec)
		}
		*rec = instanceRecord{key: rec.key, incarnation: rec.incarnation, spec: rec.spec, cacheEntry: rec.cacheEntry}
	})
	s.setHeld(rec.key, others)
	return res
}

// hasOnlyStepsOf reports whether all steps of an identifier have come from the mapping of an observation.
func hasOnlyStepsOf(r *instanceRecord, o *statev1.Observation) bool {
	for i := range r.window.Len() {
		if e := r.window.At(i); e.Kind == requests.Init || e.Kind == requests.Mock {
			return false
		}
	}
	return !slices.ContainsFunc(r.positions.list, func(p sourcePosition) bool {
		return p.read.GetShared() || !sameMapping(p.source, o.GetPosition().GetSource())
	})
}

// beganAtPosition reports whether a position is that of the first record that an identifier has had from its source.
func beganAtPosition(r *instanceRecord, p *typesv1.Position) bool {
	own, known := r.positions.of(p.GetSource())
	return known && own.read.GetFirst() == p.GetMajor()
}

// beginsWithinReingest reports whether the run of a step has begun to read at or before the first record of an identifier.
func beginsWithinReingest(r *instanceRecord, c *statev1.Step) bool {
	o, at := c.GetObservation(), c.GetEventTime()
	own, known := r.positions.of(o.GetPosition().GetSource())
	only := known && len(r.positions.list) == 1
	if (own.read.GetOpened() || only && own.read.GetMapping() == 0) && o.GetReading().GetFrom() <= own.read.GetFirst() {
		return true
	}
	in := r.live
	if in == nil {
		return known && own.covers(positionOf(dedupePosition(o), "", 0)) || at != 0 && at <= latestEventTime(r, o.GetPosition().GetSource())
	}
	for seq := uint64(1); seq <= 2 && in.history.has(1) && in.history.has(seq); seq++ { // a first record may have two steps
		st := in.history.at(seq)
		same := (c.GetAction() == "" || c.GetAction() == st.t.Action || in.adopted && seq == 1) && (c.GetToState() == "" || c.GetToState() == st.t.To)
		if seq == 1 && at != 0 && at < st.eventTime || same && at == st.eventTime && at == in.history.at(1).eventTime && (at != 0 || only && !own.global) {
			return true
		}
	}
	return false
}

// flagSharedWithService notes that an instance with positions has taken a step without one.
func (s *Shard) flagSharedWithService(key Key) {
	rec := s.loadRecord(key)
	if last := len(rec.positions.all()) - 1; last >= 0 && !rec.positions.list[last].read.GetShared() {
		s.editPosition(rec, last, func(read *statev1.ReadRecord) { read.Shared = true })
	}
}

// reingestWithdrawal takes back what was counted for an instance that a second reading replaces, as far as its history tells.
type reingestWithdrawal struct {
	*findingWithdrawal
	// timed is set if the second reading has event times. Without them it proves nothing about missed deadlines, so these stay.
	timed bool
	// unchecked has the rules for which a step was found unchecked. Only the first such step was reported.
	unchecked []string
}

// withdrawBeforeReingest withdraws the steps and findings of the instance that a step is about to replace.
func withdrawBeforeReingest(s *judge, rec *instanceRecord, c *statev1.Step) {
	in := rec.live
	r := reingestWithdrawal{findingWithdrawal: newWithdrawal(s, rec, s.spec(in.spec), ""), timed: c.GetEventTime() != 0}
	steps := in.history.upTo(in.latest(), in.history.len())
	for _, seq := range steps {
		version, run := r.versions.at(seq, r.version, in.run)
		r.withdrawVerdict(seq)
		r.withdrawViolations(version, run, seq)
		r.withdrawRules(seq)
		if in.history.at(seq).missedTransitionTimeout() && r.timed {
			r.takeBackTimeout(version, seq)
		}
	}
	if r.whole() {
		r.withdrawPassed(steps)
	}
	s.countPossible(rec.key, in, in.possibleDeviations(), nil)
	if len(in.possible.GetDeviations()) > 0 { // or they would also count as gone with the instance
		in.editPossible().Deviations = nil
	}
}

// whole reports whether the history has all steps, and one version has judged them.
func (r *reingestWithdrawal) whole() bool { return r.counted.history.has(1) && r.counted.migrated == 0 }

func (r *reingestWithdrawal) withdrawVerdict(seq uint64) {
	if r.counted.history.at(seq).verdict == typesv1.Verdict_VERDICT_PENDING {
		r.judge.awaiting.Delete(&awaitingStep{ref: StepRef{r.key, r.counted.incarnation, seq}})
		return
	}
	r.takeBackStep(seq)
}

// withdrawViolations takes back what reportViolations has counted for a step that only its run forbids.
func (r *reingestWithdrawal) withdrawViolations(version *specVersionState, run *runState, seq uint64) {
	if run == nil {
		return
	}
	st := r.counted.history.at(seq)
	for _, v := range run.violations {
		switch {
		case v.record.GetSeq() != seq:
		case v.record.GetWhileLearning():
			r.judge.withdrawDeviation(version.key, deviatingStep{ref: StepRef{r.key, r.counted.incarnation, seq}, t: *st.t, at: st.time, event: st.eventTime})
			r.judge.impact.withdrawStep(r.counted, seq, *st.t)
		case st.verdict == typesv1.Verdict_VERDICT_OK && !st.origin.GetDeviates():
			key := ledger.Key{Namespace: r.key.Namespace, Spec: version.key.Name, Version: version.key.Version, Kind: ledger.Step, Transition: *st.t}
			r.judge.ledger.Add(ledger.Entry{Key: key, Withdrawn: 1})
			r.judge.impact.withdrawStep(r.counted, seq, *st.t)
		}
	}
}

// withdrawRules takes back what rules and the timeouts of states have found at a step.
func (r *reingestWithdrawal) withdrawRules(seq uint64) {
	for _, f := range r.counted.history.at(seq).findings.List() {
		isDeadline := f.Kind == rules.Overdue || f.Kind == rules.Timeout
		if f.Withdrawn || standsForFinding(f) || isDeadline && !r.timed {
			continue
		}
		silent := false
		if f.Kind == rules.Unchecked {
			silent = !r.whole() || slices.Contains(r.unchecked, f.Rule)
			if !silent {
				r.unchecked = append(r.unchecked, f.Rule)
			}
		}
		r.takeBackFinding(f, silent)
	}
}

// withdrawPassed takes back how often rules were fulfilled. No step keeps that, so the rules are applied once more.
func (r *reingestWithdrawal) withdrawPassed(steps []uint64) {
	if r.version.ruleSet.Len() == 0 {
		return
	}
	var state *statev1.RuleState
	var passed []uint64
	for _, seq := range steps {
		st := r.counted.history.at(seq)
		seen := r.judge.ruleStep(r.version, r.counted, seq, &stepRequest{stepInput: st.stepInput, arrived: st.time, sourced: true})
		res := r.version.ruleSet.Check(state, &seen)
		state = res.State
		passed = append(passed, res.Passed)
	}
	r.correctPassed(passed, nil)
}

// sameMapping reports whether two sources belong to one mapping.
func sameMapping(a, b string) bool {
	a, _, _ = strings.Cut(a, "/")
	b, _, _ = strings.Cut(b, "/")
	return a == b
}
