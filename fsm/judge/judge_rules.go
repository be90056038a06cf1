package judge

import (
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// checkRules applies the rules and the timeouts of states to the step that was just added to an instance, and stores, counts and reports
// the findings. The result impossible is set if the step has opened or closed a deadline with an event time that cannot be true.
func (j *Judge) checkRules(version *SpecVersionState, key machine.Key, in *Instance, req *StepRequest) (impossible bool) {
	if len(in.Missing) > 0 {
		FaultExcuser{j, version, key, in}.excuseReopenedDeadlines(in.Latest(), req)
	}
	j.ruleStepBuffer = j.RuleStep(version, in, in.Latest(), req)
	j.ruleStepBuffer.Undated, j.ruleStepBuffer.Earliest = j.isUndatedRecord(req), j.earliestIfDatedAhead(in, req)
	wasBroken := in.Rules.GetBroken()
	res := version.checkLatest(in, &j.ruleStepBuffer)
	res.Undated = j.ruleStepBuffer.Undated
	if len(req.Extra.GetUndecided()) > 0 {
		res = FaultExcuser{j, version, key, in}.withoutUndecided(res, wasBroken)
	}
	j.ApplyRuleResult(version, key, in, res)
	for _, f := range res.MaybeMet {
		FaultExcuser{j, version, key, in}.addSkewDeviation(possible.OfFinding(f))
	}
	if j.Entry.Level >= feature.Search && !j.onlyFaultsMatter() {
		FaultExcuser{j, version, key, in}.flagRaces()
	}
	if in.Rules.GetEventClock() && req.QuietUntil != 0 {
		in.Rules.LogEnded = j.Entry.Level >= feature.EventTime
		j.ApplyRuleResult(version, key, in, version.RuleSet.Expire(in.Rules, req.QuietUntil))
	}
	return res.Impossible
}

// RuleStep returns the step seq of a history as the input for package rules, with what is known about the missing steps before it. req is
// the request of that step.
func (j *Judge) RuleStep(version *SpecVersionState, in *Instance, seq uint64, req *StepRequest) rules.Step {
	st := j.baseRuleStep(version, in, seq, req)
	FaultExcuser{Judge: j, Version: version, In: in}.describeMissingSteps(&st)
	return st
}

// baseRuleStep returns the step seq of a history as the input for package rules, but says nothing about the missing steps before it. For an
// adoption, a resync or an implied step, it describes the unseen steps that these stand for.
func (j *Judge) baseRuleStep(version *SpecVersionState, in *Instance, seq uint64, req *StepRequest) rules.Step {
	kept := in.History.At(seq)
	st := rules.Step{
		Seq: seq, From: kept.T.From, Action: kept.T.Action, To: kept.T.To, Now: kept.Time, Arrived: req.Arrived, EventTime: req.EventTime,
		Data: req.Data, ID: in.ID, Meta: in.Meta, MissingCauses: req.MissingCauses, Maybe: j.ambiguousActions(version, kept),
		ByEvents: j.Entry.Level >= feature.EventTime, DoubtsFuture: j.Entry.Level >= feature.FutureTimes, WentLive: req.wentLive,
	}
	st.Uncertainty, st.NamesMissingKey = kept.ClockUncertainty(), j.Entry.Level >= feature.Proof
	st.HeedsLeftOut, st.BlamesOwnFields = j.Entry.Level >= feature.LeftOut, j.Entry.Level >= feature.ListedOnce
	st.Unranked, st.Terse = kept.IsUninserted(), j.onlyFaultsMatter()
	st.Sourced, st.BackfillFollows = st.ByEvents && req.Sourced, req.Backfill != nil
	if j.standsForUnseen(kept.Kind) {
		from, to := st.From, st.To
		if j.Entry.Level >= feature.Adoption {
			if st.Ahead = version.actionsAhead(to).MayHave; kept.Kind == StepAdopted {
				from = version.Definition.GetInitialState()
			}
		}
		if a := req.Adoption; a != nil {
			to, st.Maybe, st.WholePast = a.backfillState, a.maybeActions, true
		}
		st.Gap = func(action string) bool { return version.ActionsInGap(from, to).MayHave(action) }
		st.Stays = kept.Kind == StepResynced && from == to && version.onlyStaysIn(to)
		if j.Entry.Level >= feature.Proof {
			st.Unseen = version.unseenBefore(in, kept, in.History.Before(seq), req.Backfill)
			st.Unseen.LeavesOpen = j.Entry.Level >= feature.LeftOpen
			st.Unseen.DoubtsFindings = kept.Kind == StepImplied && j.Entry.Level >= feature.MissedInTime
			st.Unseen.GoesBack = kept.Kind != StepAdopted && !version.ActionsInGap(from, to).Known
			st.Unseen.Guessed = kept.Kind == StepAdopted && version.guessedState(in, kept, req.Adoption)
		}
	} else {
		st.Stays = version.Table().MakesNoProgress(*kept.T)
		if kept.Verdict != typesv1.Verdict_VERDICT_OK && j.Entry.Level >= feature.OnlyAhead {
			st.Forbidden, st.Ahead = true, version.actionsAhead(st.To).MayHave
		}
	}
	if kept.Database != 0 && version.RuleSet.Len() > 0 {
		if before := in.History.Before(seq); before != 0 && kept.sameTransaction(in.History.At(before)) {
			st.SameTransaction = func() []rules.Step { return in.sameTransactionSteps(seq) }
		}
	}
	if in.Rules.GetEventClock() || version.RuleSet.KeepsTransitionTimeout() && j.DeadlineApplies(version, TimeoutDeadline, st.To) {
		st.TransitionTimeout = j.TransitionTimeout(version, st.To)
	}
	return st
}

// ambiguousActions returns the actions that the step st may have had, if its request named only a target state, and several actions lead
// there. Otherwise it returns nil.
func (j *Judge) ambiguousActions(version *SpecVersionState, st *Step) []string {
	if st.Kind == StepInferred && j.Entry.Level >= feature.Adoption {
		if actions := version.ActionsBetween(st.T.From, st.T.To); len(actions) > 1 {
			return actions
		}
	}
	return nil
}

// standsForUnseen reports whether, to the rules, a step of this kind stands for any number of steps that Spex has not seen. That is true of
// an adoption and a resync, and from feature.Proof on of an implied step.
func (j *Judge) standsForUnseen(kind StepKind) bool {
	return kind.afterGap() || kind == StepImplied && j.Entry.Level >= feature.Proof
}

// ExpireRules reports the open rule deadlines of the live instance in rec as missed if they lie before the time now, and flags them as
// overdue.
func (j *Judge) ExpireRules(rec *InstanceRecord, now int64) {
	version := j.Spec(rec.Spec)
	j.ApplyRuleResult(version, rec.Key, rec.Live, version.RuleSet.Expire(rec.Live.Rules, now))
}

// ApplyRuleResult applies res, the result of checking rules, to an instance: it sets the new rule state, and stores, counts and reports the
// findings. A fault that is excused becomes unchecked or a possible deviation instead. During a replay, the counts and reports are only
// collected.
func (j *Judge) ApplyRuleResult(sv *SpecVersionState, key machine.Key, in *Instance, res rules.Result) {
	in.Rules = res.State
	if len(res.Findings) > 0 {
		j.ListOnce(sv, in, &res)
	}
	if r := j.replaying; r != nil && res.Passed != 0 {
		r.passed = append(r.passed, res.Passed)
	}
	for passed := res.Passed; passed != 0 && j.replaying == nil; passed &= passed - 1 {
		i := bits.TrailingZeros64(passed)
		sv.RuleCounts[i].Passed++
		j.ruleActivityOf(sv.Key, sv.Definition.Rules[i].Name).Passed++
	}
	if j.replaying != nil {
		j.replaying.signs.Add(res.Signs)
	} else if j.Entry.Level >= feature.Signs {
		res.Signs.AddTo(sv.RuleCounts)
	}
	for _, f := range res.FlaggedInGap {
		j.redateFindingToGap(j.attributeFinding(f, sv, in), key, in, f)
	}
	x := FaultExcuser{j, sv, key, in}
	for i, f := range res.Findings {
		// A finding that the same result withdraws needs no excuse. Its withdrawal alone would cancel the finding of another instance.
		isTakenBack := j.Entry.Level >= feature.PairedWithdrawals && withdrawsDeadline(res.Findings[i+1:], f)
		if !isTakenBack && x.excusesFinding(f, &res) {
			continue
		}
		if f.Kind == rules.Unchecked {
			x.addSuspectedRule(f, res.Suspicions)
		}
		version := j.attributeFinding(f, sv, in)
		in.KeepFinding(f)
		if f.Kind == rules.Timeout && f.Seq == in.TimedOut { // the timers have already reported this timeout, by the cluster's clock
			in.TimedOut = 0
			continue
		}
		silent := f.Kind == rules.Unchecked && res.WasUnchecked&(1<<version.RuleSet.Index(f.Rule)) != 0
		if r := j.replaying; r != nil {
			r.findings = append(r.findings, replayFinding{f, faultOf(f), silent})
		} else {
			j.CountAndReportFinding(version, key, in, f, silent)
		}
	}
}

// excusesFinding makes a possible deviation of f, a finding of the result res, if a missing step, an unproved order or time could
// explain it. It reports whether it did so.
func (x FaultExcuser) excusesFinding(f *typesv1.Finding, res *rules.Result) bool {
	return x.ExcusesDeadline(f) || x.leavesDeadlineUndecided(f) || x.leavesRaceUndecided(f, res) || x.excusesDeadlineBySkew(f) ||
		x.excusesDeadlineByResolution(f) || res.Undated && x.excusesDeadlineOfUndated(f)
}

// withdrawsDeadline reports whether one of the findings is the withdrawal of missed, the finding of a deadline or a timeout.
func withdrawsDeadline(findings []*typesv1.Finding, missed *typesv1.Finding) bool {
	return missed.Deadline != nil && slices.ContainsFunc(findings, func(f *typesv1.Finding) bool {
		return f.Withdrawn && f.SpecVersion == missed.SpecVersion && faultOf(f) == faultOf(missed)
	})
}

// ListOnce records which entry of the list of deviations stands for each unchecked finding in res, a result of the rules of a version for
// an instance. Below feature.ListedOnce it does nothing, and the entry of its rule stands for each.
func (j *Judge) ListOnce(version *SpecVersionState, in *Instance, res *rules.Result) {
	if j.Entry.Level >= feature.ListedOnce {
		version.RuleSet.ListOnce(res, in.Adopted)
	}
}

// CountAndReportFinding counts a finding of a rule or a timeout under a version. It also adds a report to the feed, unless silent is set.
// Callers set that if the finding says that a rule is unchecked, and that rule was already unchecked for the instance.
func (j *Judge) CountAndReportFinding(version *SpecVersionState, key machine.Key, in *Instance, f *typesv1.Finding, silent bool) {
	if i := version.RuleSet.Index(f.Rule); i >= 0 {
		rules.Count(version.RuleCounts[i], f, time.Unix(0, j.Entry.Now))
	}
	j.countFindingActivity(version.Key, f)
	switch {
	case !silent:
		j.reportFinding(version, key, in, f)
	case f.ListedAs == "" && j.Entry.Level >= feature.ListedOnce:
		j.Ledger.TakeRepeat(j.reportOfFinding(version, key, in, f))
	}
}

// reportFinding reports a finding of a rule or a timeout, or its withdrawal.
func (j *Judge) reportFinding(version *SpecVersionState, key machine.Key, in *Instance, f *typesv1.Finding) {
	r := j.reportOfFinding(version, key, in, f)
	j.Reports.SeparateTimeouts()
	j.Report(r)
	j.Impact.applyReport(in, r)
}

// reportOfFinding returns the report of a finding of a rule or a timeout, or of its withdrawal, with the details of its step if the history
// has that.
func (j *Judge) reportOfFinding(version *SpecVersionState, key machine.Key, in *Instance, f *typesv1.Finding) *statev1.ReportRecord {
	r := &statev1.ReportRecord{
		Kind:    f.Kind,
		Time:    j.Entry.Now,
		Spec:    version.Key.Proto(),
		Step:    machine.StepRef{Key: key, Incarnation: in.Incarnation, Seq: f.Seq}.Proto(),
		State:   in.State,
		Finding: f,
	}
	if in.History.Has(f.Seq) && !f.ExistingRows {
		st := in.History.At(f.Seq)
		r.Transition, r.EventTime, r.Data = machine.TransitionProto(*st.T), st.EventTime, string(st.Data)
		isDated := st.EventTime != 0 || st.IsDatedByArrival()
		canBeMet := f.Deadline != nil && isDated && !in.Rules.GetEventClock()
		r.Revisable = j.Entry.Level >= feature.Order && !f.Withdrawn && (st.HasFlag(Movable) || canBeMet || j.mayBeExcused(version, in, st))
		if f.Revised && f.Deadline == nil {
			r.StepTime = st.Time
		}
	}
	if f.Deadline != nil {
		r.Deadline = f.Deadline.AsTime().UnixNano()
	}
	if f.Kind == rules.Timeout {
		r.State = strings.Join(f.Key, "") // the state that timed out, which the instance may have left since
	}
	switch policy := version.Definition.GetErrorPolicy(); {
	case f.Withdrawn:
		r.Kind = typesv1.ReportKind_REPORT_KIND_WITHDRAWN
	case f.Kind == rules.Timeout:
		r.Rejected = rejectsTimeout(policy)
	case f.Kind != rules.Unchecked:
		r.Rejected = RejectsRule(policy)
	}
	return r
}

// RejectsRule reports whether an error policy treats a broken rule or a missed deadline as an error, which is the default.
func RejectsRule(p *typesv1.ErrorPolicy) bool {
	return p.GetRule() != typesv1.ErrorAction_ERROR_ACTION_ACCEPT
}

// redateFindingToGap replaces the stored finding of a missed deadline or a timeout by f, which adds that it fell due during a gap of the
// source. It updates the history, and the example findings that the shard's counters keep. It counts nothing, since the finding is not new.
func (j *Judge) redateFindingToGap(version *SpecVersionState, key machine.Key, in *Instance, f *typesv1.Finding) {
	in.KeepFinding(f)
	r := &statev1.ReportRecord{
		Kind:    f.Kind,
		Spec:    version.Key.Proto(),
		Step:    machine.StepRef{Key: key, Incarnation: in.Incarnation, Seq: f.Seq}.Proto(),
		Finding: f,
	}
	if f.Kind == rules.Timeout {
		r.State = f.Key[0]
	}
	j.Ledger.Amend(r)
}

// ApplySteplessData passes the data of an observation that is no step to the rules. A source's record that only repeats the state is no
// step, but rules that read the previous value of a field must still see its values. ApplySteplessData reports whether the instance has
// changed.
func (j *Judge) ApplySteplessData(version *SpecVersionState, rec *InstanceRecord, o *statev1.Observation, req *StepRequest) (changed bool) {
	in := rec.Live
	if req.Data == "" || j.Entry.Level < feature.Previous {
		return false
	}
	changed = in.flagSteplessData()
	if !version.RuleSet.Follows() {
		return changed
	}
	wholeRow := o.GetMode() == statev1.Observation_MODE_SNAPSHOT || o.GetMode() == statev1.Observation_MODE_RESYNC
	mayRace := o.GetPosition() != nil && rec.SharedWithService()
	st := &rules.Step{Seq: in.Latest(), Data: req.Data, ID: in.ID, Meta: in.Meta, HeedsLeftOut: true, Unsure: wholeRow || mayRace}
	st.OfRow = o.GetReading().GetDatabase() != 0
	if !in.Rules.GetEventClock() { // the order of an event log is certain, so its times are not needed
		st.EventTime = min(req.EventTime, req.Arrived+rules.Skew)
	}
	if mayRace && st.EventTime != 0 { // the change may stem from a service's step that is dated up to the tolerance earlier
		st.EventTime -= version.TimeSettings.Tolerance
	}
	var noticed bool
	in.Rules, noticed = version.RuleSet.Notice(in.Rules, st)
	if noticed {
		in.BlockReplay()
	}
	return changed || noticed
}

// ApplyBackfill applies one part of a backfill, which may come in several, to the rules of an instance. It returns what the rules have
// found in the database rows of that part. The parameter state is where the steps of the backfill have led. A part that the instance does
// not expect is ignored.
func (j *Judge) ApplyBackfill(version *SpecVersionState, key machine.Key, in *Instance, part *statev1.PastPart, state string) []*typesv1.Finding {
	if !in.Rows.Expects(part) {
		return nil
	}
	if in.Adopted {
		in.Rows.RecordBackfill(part, nil)
	} else {
		in.Rows.RecordBackfill(part, func(action string) bool { return in.History.hasSameData(action, part.Steps) })
	}
	if !j.ChangesRuleState(version, in, part) {
		return nil
	}
	res := version.RuleSet.ApplyBackfill(in.Rules, rules.BackfillPart{
		PastPart: part, Seq: in.Seq, ID: in.ID, Meta: in.Meta, MayHaveTaken: func(action string) bool { return version.mayHaveTaken(in, state, action) },
		ClearsUnchecked: j.Entry.Level >= feature.Proof, ChecksFinal: j.Entry.Level >= feature.FinalAction, State: state,
		HeedsLeftOut: j.Entry.Level >= feature.LeftOut, Bounds: j.Entry.Level >= feature.Bounds, UnseenReason: in.unseenReason(),
		FillsNewFields: j.Entry.Level >= feature.NewFields,
	})
	j.ApplyRuleResult(version, key, in, res)
	in.BlockReplay()
	return res.Findings
}

// ChangesRuleState reports whether a part of a backfill, which may be nil, changes the rule state of an instance. A part may have no rows,
// and only announce that the backfill will follow. A source sends that with each step, and only the first announcement changes anything.
func (j *Judge) ChangesRuleState(version *SpecVersionState, in *Instance, part *statev1.PastPart) bool {
	if part == nil {
		return false
	}
	return j.Entry.Level < feature.Order || !onlyAnnounces(part) || !version.RuleSet.Awaits(in.Rules, part.Actions)
}

// onlyAnnounces reports whether a part of a backfill says no more than that the backfill will follow.
func onlyAnnounces(part *statev1.PastPart) bool {
	return part.GetMore() && !part.Continues && len(part.Steps)+len(part.OpeningActions) == 0
}

// ResolveUncheckedDeadlines decides about deadlines that are unchecked because Spex has not seen some steps of the instance, as before an
// adoption or in a gap. It uses the database rows of a backfill that arrives later, by itself, and does nothing unless the parameter part
// has that whole backfill.
func (j *Judge) ResolveUncheckedDeadlines(version *SpecVersionState, key machine.Key, in *Instance, part *statev1.PastPart) {
	if len(in.Rules.GetDoubts()) == 0 || wholeBackfill(part) == nil || !in.History.Has(in.Latest()) {
		return
	}
	move := in.History.lastMove(in.Latest())
	st := rules.Step{
		To: in.State, Now: j.Entry.Now, Arrived: j.Entry.Now, ID: in.ID, Meta: in.Meta, ByEvents: true, Sourced: true,
		Gap: possibleUnseenActions{}.MayHave, Ahead: version.actionsAhead(in.State).MayHave,
		Unseen: &rules.Unseen{Graph: version.Graph(), Heard: j.Entry.Now, Entered: move.enteredBy(), Backfill: part, Keys: in.Rows.Record.GetKeys()},
	}
	st.HeedsLeftOut = j.Entry.Level >= feature.LeftOut
	st.Unseen.LeavesOpen = j.Entry.Level >= feature.LeftOpen
	st.Unseen.Missed = !in.Rows.Record.GetGap()
	j.ApplyRuleResult(version, key, in, version.RuleSet.Resolve(in.Rules, &st))
}
