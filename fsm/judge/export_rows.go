package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The steps of an export arrive in the order of their rows, with what the file leaves open about them (typesv1.ExportRow). A tie is a run
// of rows with one time. The steps of a tie may have happened in any order, and all others in the order of their arrival, whatever their
// times say. So a tie is stored like a row version that its steps share.

const (
	// exportSource stands in for the hash of a source (OrderEvidence.Source) in the steps of an export that a search may move.
	// Extra.Major then has the sequence number of the first step of their tie, and Extra.Minor the number of its steps.
	exportSource = 2
	// maxProvedTie is the largest tie whose faults a search can prove. In a larger one, the step that avoids a fault may be out of reach.
	maxProvedTie = MaxReplayed / 2
)

// EvidenceOfRow returns the order evidence for c, a row of an export that belongs to a tie and becomes the step seq.
func EvidenceOfRow(c *statev1.Step, seq uint64) OrderEvidence {
	first, size := c.GetExportRow().GetTieStart(), uint64(c.GetExportRow().GetTieSize())
	if first > seq || seq-first >= size {
		first, size = seq, 1
	}
	e := OrderEvidence{Source: exportSource, Flags: Movable | HasVersion, Extra: &statev1.RareEvidence{Major: first, Minor: size}}
	e.SetFlag(NamedState, c.GetToState() != "")
	e.SetFlag(namedOldState, c.GetObservation().GetFromState() != "")
	return e
}

// isExported reports whether the step is a row of an export that a search may move.
func (e *OrderEvidence) isExported() bool { return e.Source == exportSource && !e.HasFlag(FromSource) }

// isTiedWith reports whether two steps belong to one tie of an export.
func (e *OrderEvidence) isTiedWith(o *OrderEvidence) bool {
	return e.isExported() && o.isExported() && e.Extra.GetMajor() == o.Extra.GetMajor()
}

// isInLargeTie reports whether the step belongs to a tie that is too large for proofs.
func (e *OrderEvidence) isInLargeTie() bool {
	return e.isExported() && e.Extra.GetMinor() > maxProvedTie
}

// SearchTies is SearchIfUnproved for an instance whose last step is a row of an export. It waits for the end of a tie, unless that is a
// large one. quietUntil is the time up to which the export has no further step, or 0. An event clock stands there during the search.
func (j *Judge) SearchTies(rec *InstanceRecord, version *SpecVersionState, why OrderSearchTrigger, quietUntil int64) *HistoryRevision {
	in := rec.Live
	if in.blocksReplay(in.Seq) {
		return nil
	}
	last := in.History.At(in.Seq)
	tieGoesOn := in.Seq+1 < last.Extra.GetMajor()+last.Extra.GetMinor()
	if !last.isExported() || tieGoesOn && !last.isInLargeTie() {
		return nil
	}
	if in.Rules.GetEventClock() {
		defer func(now int64) { j.Entry.Now = now }(j.Entry.Now)
		j.Entry.Now = max(quietUntil, last.EventTime, in.ClockTime(0))
	}
	return j.SearchIfUnproved(rec, version, why)
}

// ReviseRepeatedRow returns a revision that adds the row c, which only repeats the state of its instance, to the history. It is nil if the
// history cannot be judged again.
func (j *Judge) ReviseRepeatedRow(rec *InstanceRecord, version *SpecVersionState, c *statev1.Step, req *StepRequest) *HistoryRevision {
	j.saveIfDue(version, rec.Live)
	draft := *rec.Live
	draft.AddUnjudged(j.RequestedStep(version, rec.Live, c, req), HistoryLimit(version.Definition))
	return j.reviseFrom(draft.Seq, rec, version, &draft)
}

// MissingBeforeRow returns the entries for the steps that an export lacks right before a row. at is the time of the row, and at most now.
func (in *Instance) MissingBeforeRow(row *typesv1.ExportRow, at int64) (entries missingstep.Steps) {
	if row.GetMayHaveBegunEarlier() {
		entries = entries.With(&statev1.MissingStep{Reason: missingstep.ExportStart, From: min(at-1, 0), Until: at - 1, Seq: in.Seq})
	}
	if row.GetUnreadable() == 0 {
		return entries
	}
	since, until := FaultExcuser{In: in}.EarliestTimeAfter(in.Latest()), at-1
	if row.GetTieSize() > 1 { // the line may also belong after this row
		until = at
	}
	until = max(until, since)
	return entries.With(&statev1.MissingStep{
		Reason: missingstep.Skipped, From: min(max(since, 0), until), Until: until, Seq: in.Seq, Steps: row.GetUnreadable(),
	})
}

// MissingForRepeats returns the entry for the steps that some rows may stand for, which have repeated the state of an instance until the
// time at. It is nil if no check needs such steps. rows may be nil.
func (sv *SpecVersionState) MissingForRepeats(in *Instance, rows *typesv1.RepeatedRows, at int64) *statev1.MissingStep {
	if rows.GetCount() == 0 {
		return nil
	}
	actions := slices.DeleteFunc(sv.Table().Loops(in.State, rows.HasData), func(action string) bool { return !sv.NeedsLoop(in.State, action) })
	if len(actions) == 0 {
		return nil
	}
	until := min(cmp.Or(rows.Until, at), at)
	return &statev1.MissingStep{
		Reason: missingstep.NoAction, Actions: actions, From: min(rows.From, until), Until: until, Seq: in.Seq, Steps: rows.Count,
		MayLower: rows.HasNegative,
	}
}

// KeepResolution records in the evidence of a step on an event clock that it may have happened up to millis milliseconds after its time, as
// with a row that has only a date. The deadlines that the step opens stay open for that much longer.
func (j *Judge) KeepResolution(e *OrderEvidence, in *Instance, millis uint32) {
	if millis != 0 && in.Rules.GetEventClock() && j.Entry.Level >= feature.ExportRows {
		e.EditExtra().DoubtMillis = millis
	}
}

// excusesDeadlineByResolution excuses f, the finding of a missed deadline or of a state's timeout on an event clock, if the latest step
// would meet it, and is late by no more than the resolution of the step that has opened it. It reports whether it excused the finding.
func (x FaultExcuser) excusesDeadlineByResolution(f *typesv1.Finding) bool {
	last := x.latestIfItMeets(f)
	if last == nil || !x.In.Rules.GetEventClock() || !x.In.History.Has(f.Seq) {
		return false
	}
	opener := x.In.History.At(f.Seq)
	late := last.EventTime - opener.EventTime - DurationNanos(f.Within)
	if late <= 0 || late > opener.ClockUncertainty() {
		return false
	}
	x.dropDeadline(f)
	x.addUndatedDeviation(possible.OfFinding(f))
	return true
}
