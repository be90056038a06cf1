package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// maxLost bounds the lost steps that an identifier keeps.
const maxLost = MaxHeldOfOne

// lose reports a held step that cannot be applied. Its sender was told that it is stored, so the identifier keeps it:
// with its instance, or else like a tombstone, until the request window ends or an instance begins.
func (s *Shard) lose(rec *instanceRecord, key Key, st heldStep, reason typesv1.LossReason) {
	sc := scopeOf(st.cmd)
	apart := len(sc) > 0 && (rec == nil || !sc.has(rec.spec.Name))
	if apart && s.machine.level >= feature.HeldApart {
		s.loseApart(rec, key, st, reason)
		return
	}
	of := SpecKey{Namespace: key.Namespace}
	if rec != nil && (rec.spec.Name != "" || s.machine.level < LevelLookup) {
		of = rec.spec
	}
	s.judge.activityOf(of).Lost++
	t := &typesv1.Transition{Action: st.cmd.GetAction(), To: st.cmd.GetToState()}
	report := &statev1.ReportRecord{Kind: typesv1.ReportKind_REPORT_KIND_LOST_STEP, Spec: of.Proto(), Step: StepRef{Key: key}.Proto(), State: t.To, Transition: t}
	if st.until < s.machine.now || s.machine.level < LevelLookup {
		report.Deadline = st.until
	}
	if s.machine.level >= LevelLookup {
		if rec != nil && rec.live != nil {
			t.From, report.State, report.Step = rec.live.state, rec.live.state, rec.live.ref(key).Proto()
		}
		report.EventTime, report.Data = st.cmd.GetEventTime(), st.cmd.GetData()
		report.Lost = &statev1.LostStepRecord{RequestId: st.cmd.GetRequestId(), Transition: t, Time: st.at, EventTime: report.EventTime, LostTime: s.machine.now, Reason: reason}
		s.keepLost(rec, key, report.Lost)
	}
	s.judge.report(report)
	countLostImpact(&s.judge.impact, rec.instance(), report, st)
}

// loseApart is lose for a step whose identifier has no specification, or one outside the scope of the step. The loss counts for the
// specifications of the scope, and its reports say nothing about the instance.
func (s *Shard) loseApart(rec *instanceRecord, key Key, st heldStep, reason typesv1.LossReason) {
	sc := specScope(slices.Compact(slices.Sorted(slices.Values(scopeOf(st.cmd))))) // two grants may name one specification
	t := &typesv1.Transition{Action: st.cmd.GetAction(), To: st.cmd.GetToState()}
	lost := func() *statev1.LostStepRecord {
		return &statev1.LostStepRecord{RequestId: st.cmd.GetRequestId(), Transition: t, Time: st.at, EventTime: st.cmd.GetEventTime(), LostTime: s.machine.now, Reason: reason}
	}
	if rec == nil || rec.spec.Name == "" {
		kept := lost()
		kept.Specs = sc
		s.keepLost(rec, key, kept)
	}
	for _, name := range s.likelySpecs(key.Namespace, sc, t.Action) {
		of := SpecKey{Namespace: key.Namespace, Name: name}
		s.judge.activityOf(of).Lost++
		report := &statev1.ReportRecord{
			Kind: typesv1.ReportKind_REPORT_KIND_LOST_STEP, Spec: of.Proto(), Step: StepRef{Key: key}.Proto(),
			State: t.To, Transition: t, EventTime: st.cmd.GetEventTime(), Lost: lost(),
		}
		if st.until < s.machine.now {
			report.Deadline = st.until
		}
		if len(sc) == 1 { // otherwise the data may belong to another specification than the report
			report.Data = st.cmd.GetData()
		}
		if s.hasVersionOf(of) {
			s.judge.report(report)
			countLostImpact(&s.judge.impact, nil, report, st)
			continue
		}
		s.judge.reports.Add(report, s.machine.now)
		s.judge.ledger.TakeUnknown(report)
	}
}

func (s *Shard) keepLost(rec *instanceRecord, key Key, lost *statev1.LostStepRecord) {
	next := &instanceRecord{key: key}
	if rec != nil {
		next = rec
	}
	next.forgetLost(lost.GetRequestId())
	next.lost = append(slices.Clip(next.lost[max(0, len(next.lost)+1-maxLost):]), lost)
	if next.live == nil {
		next.deletedAt = s.machine.now
	}
	s.storeRecord(next)
}

// forgetLost removes a lost step whose request was sent again. The caller must own the record.
func (r *instanceRecord) forgetLost(id string) {
	if len(r.lost) > 0 && id != "" {
		r.lost = slices.DeleteFunc(slices.Clone(r.lost), func(l *statev1.LostStepRecord) bool { return l.GetRequestId() == id })
	}
}

// lostFor returns the lost steps that a new instance of a specification takes over from a tombstone.
func (r *instanceRecord) lostFor(spec string) []*statev1.LostStepRecord {
	if refuseOutsideScope(r, []string{spec}) != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.lost), func(l *statev1.LostStepRecord) bool { return !specScope(l.GetSpecs()).has(spec) })
}

// Lost lists the held steps of an identifier that could not be applied, the oldest first, even if no instance uses the
// identifier. specs are the only specifications that the caller may see; none means all. It must not change the steps.
func (s *Shard) Lost(key Key, specs []string) []*statev1.LostStepRecord {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	rec := s.records.peek(key)
	if rec == nil || refuseOutsideScope(rec, specs) != nil {
		return nil
	}
	if rec.spec.Name != "" {
		return rec.lost
	}
	return slices.DeleteFunc(slices.Clone(rec.lost), func(l *statev1.LostStepRecord) bool { return !specScope(l.GetSpecs()).within(specs) })
}
