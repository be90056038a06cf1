package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// maxStraySteps is how many stray losses an instance takes one by one. More of them at once become one entry, for any number of steps.
const maxStraySteps = missingstep.MaxSteps / 2

// Arrival describes the record of a source whose steps were just judged, and whose position its identifier does not have yet. It is empty
// if there is no such record.
type Arrival struct {
	Position *typesv1.Position
	// Again is the field of typesv1.Reading, and SeqBefore the last sequence number of the instance before the record.
	Again     int64
	SeqBefore uint64
}

// StraySteps returns the missing steps that some stray losses, whose instances are unknown, may be in the live instance of rec. It leaves
// out those that the instance has already, and those that can explain none of its faults: the losses from before its true beginning, and those
// after its last step unless it is overdue.
func (sv *SpecVersionState) StraySteps(rec *InstanceRecord, losses []*statev1.StrayLoss, arrival Arrival) (steps []*statev1.MissingStep) {
	in := rec.Live
	for _, loss := range losses {
		place := strayPlace{loss, rec, arrival}
		m := &statev1.MissingStep{Reason: loss.Reason, Request: loss.Id, From: loss.From, Until: loss.Until, Steps: loss.Steps}
		isForeign := loss.Action != "" && !sv.Table().HasAction(loss.Action)
		if isForeign || place.isBeforeBeginning() && !place.mayBeFirstRecord(sv) {
			continue
		}
		if loss.Action != "" {
			m.Actions = []string{loss.Action}
		}
		place.locate(m)
		if (m.Seq < in.Seq || in.Overdue()) && !in.Missing.Covers(m) {
			m.MayLower = loss.MayLower || sv.HasNegativeAmounts(in)
			steps = append(steps, m)
		}
	}
	if len(steps) > maxStraySteps {
		return []*statev1.MissingStep{missingstep.Steps(steps).AsOne()}
	}
	return steps
}

// strayPlace tells where a stray loss lies among the steps of an instance: by the positions in its source if they tell, and else by times.
type strayPlace struct {
	loss    *statev1.StrayLoss
	rec     *InstanceRecord
	arrival Arrival
}

// follows reports whether the loss has happened after the stored step seq. A source has the times of the records around a loss, so a step
// at the first of these times is before it, and one at the second is after it.
func (p strayPlace) follows(seq uint64) bool {
	at := p.timeOf(seq)
	return at < p.loss.Until && at <= cmp.Or(p.loss.From, at)
}

func (p strayPlace) timeOf(seq uint64) int64 {
	return p.rec.Live.History.At(seq).TimelineStep(seq, 0).NotAfter
}

// readRange returns the offsets of the instance's first and last record before the arrival. ok is false unless the source of the loss has
// had all its steps.
func (p strayPlace) readRange() (first, last uint64, ok bool) {
	all := p.rec.Positions.All()
	if len(all) != 1 || p.rec.SharedWithService() {
		return 0, 0, false
	}
	own := all[0]
	return own.Read.GetFirst(), own.Major, own.Global && own.Read.GetOpened() && p.liesIn(own.Source)
}

// liesIn reports whether the loss has a known place in a source.
func (p strayPlace) liesIn(source string) bool {
	return p.loss.Position.GetGlobal() && p.loss.Position.Source == source
}

// arrivesAfter reports whether the record that has just arrived lies after the loss in the same source.
func (p strayPlace) arrivesAfter() bool {
	at := p.arrival.Position
	return at.GetGlobal() && p.liesIn(at.Source) && at.Major >= p.loss.Position.GetMajor()
}

// isBeforeBeginning reports whether the instance has begun, or was adopted, after the loss.
func (p strayPlace) isBeforeBeginning() bool {
	if first, _, ok := p.readRange(); ok {
		return first >= p.loss.Position.GetMajor()
	}
	if p.rec.Positions == nil && p.arrival.SeqBefore == 0 && p.arrivesAfter() {
		return true
	}
	if !p.rec.Live.History.Has(1) {
		return false
	}
	return p.timeOf(1) > p.loss.Until || p.timeOf(1) == p.loss.Until && p.loss.From < p.loss.Until
}

// mayBeFirstRecord reports whether the loss may be the true beginning of an instance that a later record of a whole history has begun.
func (p strayPlace) mayBeFirstRecord(sv *SpecVersionState) bool {
	in := p.rec.Live
	if in.Adopted || !in.History.Has(1) {
		return false
	}
	first := in.History.At(1)
	isGuessed := first.HasFlag(GuessedBeginning) && !sv.looksLikeCreation(first)
	return isGuessed && (in.BeganUndated() || p.loss.From <= first.Happened())
}

// locate sets which steps of the instance come before m, the missing step for the loss.
func (p strayPlace) locate(m *statev1.MissingStep) {
	in := p.rec.Live
	_, last, ok := p.readRange()
	sameSource := p.arrival.Position == nil || p.liesIn(p.arrival.Position.Source)
	m.Seq = in.Seq
	if in.BeganUndated() && p.isBeforeBeginning() { // the loss has only the time at which it was told
		m.Seq, m.From, m.Until = 0, min(m.From, p.timeOf(1)-1), min(m.Until, p.timeOf(1))
		return
	}
	if ok && sameSource && last < p.loss.Position.GetMajor() {
		if p.arrivesAfter() {
			m.Seq = p.arrival.SeqBefore
		}
		if in.History.Has(m.Seq) { // the times of a source need not rise with its positions
			m.Until = max(m.Until, p.timeOf(m.Seq))
		}
		return
	}
	for _, seq := range slices.Backward(in.History.UpTo(in.Latest(), MaxReplayed)) {
		if p.follows(seq) {
			return
		}
		m.Seq = min(m.Seq, seq-1)
	}
}
