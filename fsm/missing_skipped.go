package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rows"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// spex ingest sends the mark for a skipped record where its step would have been. So marks share the batches, the order and the
// confirmations of steps. A mark moves no position, and a mended mapping can still bring its step.

// isSkipped reports whether a command only stands for the step of a skipped record.
func isSkipped(c *statev1.Step) bool { return c.GetObservation().GetReading().GetSkipped() }

// applySkipped applies a command that isSkipped. rec may be nil.
func (m missingStepRecorder) applySkipped(key Key, rec *instanceRecord, c *statev1.Step) Result {
	if m.entry.level < feature.AllHoles {
		return refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard has not reached feature level %d yet: try again", feature.AllHoles)
	}
	m.shard.extendErasureIfGone(c.GetKey())
	answer := m.shard.noStepAnswer(key, nil, effectSkipped)
	if m.replaces(rec, c) {
		answer.Reading = m.shard.beginReingest(rec, c)
	}
	if !m.isUnread(key, rec, c) || !m.wouldBeStep(rec, c) {
		return Result{Value: answer}
	}
	m.dropBeforeInit(rec, c)
	if rec == nil || findSkipped(*rec.missingSteps(), c) < 0 {
		// A record may have more steps than positions. The mark at its last position stands for any number of steps.
		several := c.GetObservation().GetPosition().GetMinor()&entryBits == entryBits
		m.recordNotice(missingStepNotice{step: c, reason: missingstep.Skipped, arrived: m.entry.now, several: several})
		m.entry.now++ // the entry dates the steps without event times, and the next step comes after the mark
	}
	return Result{Value: answer}
}

// replaces reports whether a second reading judges an identifier anew from a skipped record on. Such a record tells too little to decide
// that the identifier stays.
func (m missingStepRecorder) replaces(rec *instanceRecord, c *statev1.Step) bool {
	o := c.GetObservation()
	if o.GetReading().GetAgain() == 0 || rec == nil || rec.positions == nil {
		return false
	}
	return hasOnlyStepsOf(rec, o) && beginsWithinReingest(rec, c) && !m.shard.highWaterMarks.mayBeErased(rec.key, c)
}

// isUnread reports whether an identifier has had neither a skipped record nor a copy of its event.
func (m missingStepRecorder) isUnread(key Key, rec *instanceRecord, c *statev1.Step) bool {
	o := c.GetObservation()
	last, read := m.shard.hasRead(key, rec, o, dedupePosition(o))
	if read != positionUnread && last.skippedRangeOf(o.GetPosition().GetMajor()) < 0 {
		return false
	}
	if rec == nil {
		return true
	}
	_, repeated := rec.window.Find(c.GetRequestId())
	return !repeated
}

// wouldBeStep reports whether a skipped record could have changed its instance.
func (m missingStepRecorder) wouldBeStep(rec *instanceRecord, c *statev1.Step) bool {
	o, in := c.GetObservation(), rec.instance()
	if in == nil {
		return o.GetMode() != statev1.Observation_MODE_SKIP_UNKNOWN || o.GetSourceBehind()
	}
	repeatsState := c.GetAction() == "" && c.GetToState() == in.state && len(in.missing) == 0
	late := c.GetEventTime() != 0 && c.GetEventTime() < latestEventTime(rec, o.GetPosition().GetSource())
	if repeatsState && !late {
		return m.judge.spec(in.spec).ruleSet.Follows() // such rules read the values of any record
	}
	return in.novelty(c) != rows.Repeated
}

// skippedHash identifies the step of a record by its row, its event or its position, whatever its action and its time are.
func skippedHash(c *statev1.Step) uint64 {
	o, name := c.GetObservation(), c.GetRequestId()
	_, madeUp := requests.TimeOf(name)
	switch at := o.GetPosition(); {
	case o.GetOnce() != nil:
		name = fmt.Sprint("row ", o.Once.Key, " ", o.Once.Ends)
	case at != nil && (madeUp || name == ""):
		return requests.HashOf(requests.Step, at.Source, strconv.FormatUint(at.Major, 36), strconv.FormatUint(at.Minor, 36))
	}
	return unnamedRequest(name)
}

// findSkipped returns the index of the mark that an earlier reading of a record has left for a step, or -1.
func findSkipped(all missingstep.Steps, c *statev1.Step) int {
	o := c.GetObservation()
	if o == nil || !all.Has(missingstep.Skipped) {
		return -1
	}
	hash, at := skippedHash(c), dedupePosition(o)
	return slices.IndexFunc(all, func(m *statev1.MissingStep) bool {
		if m.Reason != missingstep.Skipped || m.Request == 0 {
			return false
		}
		if m.Request == hash {
			return true
		}
		// A mended mapping may have the step in another entry. The marks before the step are those of other steps of its record.
		return o.GetOnce() == nil && sameRecord(m.Position, at) && m.Position.Minor >= at.Minor
	})
}

func sameRecord(a, b *typesv1.Position) bool {
	sameMajor := a != nil && b != nil && a.Major == b.Major
	return sameMajor && a.Minor|entryBits == b.Minor|entryBits && a.Source == b.Source
}

// liesBefore reports whether the record of a mark comes before a position of its source. Without positions, the arrival tells.
func liesBefore(m *statev1.MissingStep, at *typesv1.Position) bool {
	if m.Position.GetSource() != at.GetSource() {
		return false
	}
	return at == nil || !positionOf(m.Position, "", 0).covers(positionOf(at, "", 0))
}

// describeSkipped completes a new mark, if it is that of a skipped record. Without a time, the record has happened after the record
// before it, and passSkipped will tell until when.
func describeSkipped(r *instanceRecord, m *statev1.MissingStep, c *statev1.Step) {
	if !isSkipped(c) {
		return
	}
	o := c.GetObservation()
	m.Request, m.Event = skippedHash(c), 0 // two records with one action and time are two steps
	m.Position, m.Again = proto.CloneOf(o.GetPosition()), o.GetReading().GetAgain()
	if m.Position != nil {
		m.Position.Source = strings.Clone(m.Position.Source)
	}
	switch own, known := r.positions.of(m.Position.GetSource()); {
	case c.GetEventTime() != 0:
	case known:
		m.From = cmp.Or(own.eventTime, m.From)
	case r.live != nil:
		m.From = cmp.Or(latestEventTime(r, m.Position.GetSource()), m.From)
	default:
		m.From = 0
	}
}

// dropBeforeInit ends the marks of an identifier without an instance whose records are being read again. A record that is still skipped
// sets its mark anew. rec may be nil.
func (m missingStepRecorder) dropBeforeInit(rec *instanceRecord, c *statev1.Step) {
	if rec == nil || !rec.missingBeforeInit.Has(missingstep.Skipped) {
		return
	}
	o := c.GetObservation()
	at, hash := dedupePosition(o), skippedHash(c)
	rec.missingBeforeInit = slices.DeleteFunc(slices.Clone(rec.missingBeforeInit), func(old *statev1.MissingStep) bool {
		if old.Position == nil || o.GetOnce() != nil {
			return old.Reason == missingstep.Skipped && old.Request == hash
		}
		ofEarlierRun := old.Again < o.GetReading().GetAgain() && sameMapping(old.Position.Source, at.GetSource())
		comesAgain := sameRecord(old.Position, at) || at.GetGlobal() && old.Position.Source == at.Source
		return old.Request == hash || ofEarlierRun || comesAgain && !liesBefore(old, at)
	})
	m.shard.storeRecord(rec)
}

// passSkipped prepares the marks of skipped records for a new observation. Marks without a time have happened before the next record
// of their source. rec may be nil.
func (m missingStepRecorder) passSkipped(rec *instanceRecord, c *statev1.Step) {
	if rec == nil || !rec.missingSteps().Has(missingstep.Skipped) {
		return
	}
	m.dropBeforeInit(rec, c)
	if c.GetEventTime() == 0 {
		return
	}
	until := c.GetEventTime() - 1
	if in := rec.live; in != nil { // a mark stays after the steps that have arrived before it
		until = max(until, faultExcuser{in: in}.since(in.latest()))
	}
	at, all := dedupePosition(c.GetObservation()), rec.missingSteps()
	for i, old := range *all {
		untimed := old.Reason == missingstep.Skipped && old.EventTime == 0 && old.Request != 0
		if !untimed || old.Until <= until || !liesBefore(old, at) {
			continue
		}
		bounded := proto.CloneOf(old)
		bounded.From, bounded.Until = min(old.From, until), until
		*all = slices.Replace(slices.Clone(*all), i, i+1, bounded)
		m.shard.storeRecord(rec)
	}
}
