package ingest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/join"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The details of entries. An error may quote a record, so it is only in the log.
const (
	seeLog         = "The log of spex ingest says more."
	seeAside       = "It stays in the table: see 'spex outbox refused'."
	detailMisread  = "Amounts such as 2.000 were read with a decimal point before their field showed a decimal comma. Give the mapping a decimal_mark."
	noteUntimed    = "not checked: deadlines and timeouts count from when a record is read: give each step of the mapping a time"
	detailRemapped = "Records were read before with another mapping, and count as they were mapped then. Use --read-again to judge them anew."
)

// countRecord gives a record that was mapped its fate, and returns that. The caller holds p.mapMu.
func (p *Pipeline) countRecord(r *source.Record, requests []*spexv1.TransitionRequest, failure error) entry {
	steps, marks := splitMarks(requests)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts.Steps += int64(len(steps))
	if r.Incomplete != "" {
		p.sayOnce("changes are mapped as they are, and count as not checked: "+r.Incomplete, "first", mapping.PlaceOf(r))
	}
	if r.Ready != nil && len(r.Ready.Dropped) > 0 {
		p.counts.DroppedFields += int64(len(r.Ready.Dropped))
		p.sayOnce(noteDroppedFields, "first", r.Place.String(), "fields", shorten(strings.Join(r.Ready.Dropped, ", ")))
	}
	e := unaccountedEntry
	switch outcome := p.mapper.Outcome; {
	case failure != nil && p.ready != nil:
		e = p.entryOf(bad, r, fmt.Sprintf("The record at %s is malformed. %s", r.Place, seeAside))
		e.instance = r.Marked
	case failure != nil:
		e = p.entryOf(bad, r, describeBad("The record at "+r.Place.String(), failure))
		if len(marks) > 0 {
			e.instance = marks[0].Id
		}
	case r.Incomplete != "":
		e = p.entryOf(incomplete, r, r.Incomplete)
	case outcome.Withheld:
		p.sayOnce("changes within a gap count as not checked", "first", mapping.PlaceOf(r))
		e = p.entryOf(incomplete, r, detailWithheld)
	case outcome.Doubt != nil:
		e = p.doubtLocked(outcome.Doubt, mapping.PlaceOf(r), inputOf(p.Mapping, r.Place, r.Position))
		p.Export.note(e.instance, Unchecked{Place: r.Place, Spec: e.spec, What: "unknown value", Why: e.detail, ListedAs: unknownValue.reason()})
	case len(steps) > 0 || outcome.Elsewhere:
		e = entry{fate: passed}
	case outcome.Ignored:
		e = entry{fate: unmatched, spec: p.Mapping.SpecOf(r.Table)}
	}
	if e.fate != passed && e.fate != unmatched {
		e.of = fingerprintOf(r)
	}
	p.books.close(e)
	p.countUntimedLocked(r, steps)
	if n := p.mapper.Misread(); n > p.misread {
		amounts := p.entryOf(misread, r, detailMisread)
		amounts.of = fingerprintOf(r).with("misread", n)
		p.books.add(amounts, n-p.misread)
		p.misread = n
	}
	return e
}

// countUntimedLocked counts a record whose steps lack the time that deadlines or timeouts need. The check of an export says that itself.
func (p *Pipeline) countUntimedLocked(r *source.Record, steps []*spexv1.TransitionRequest) {
	canHaveTime := r.Kind == source.Change && r.Ready == nil
	if !canHaveTime || p.Export != nil || !p.readings.listsDrops.Load() {
		return
	}
	e := p.entryOf(untimed, r, "")
	e.spec = p.mapper.Untimed(steps)
	if e.spec != "" {
		p.sayOnce(noteUntimed, "first", mapping.PlaceOf(r))
		e.of = fingerprintOf(r).with("untimed")
		p.books.add(e, 1)
	}
}

func (p *Pipeline) entryOf(f fate, r *source.Record, detail string) entry {
	return entry{fate: f, spec: p.Mapping.SpecOf(r.Table), input: inputOf(p.Mapping, r.Place, r.Position), detail: detail}
}

// describeBad returns the detail for something that cannot be mapped.
func describeBad(what string, why error) string {
	missing, isMissing := errors.AsType[expr.Missing](why)
	switch {
	case errors.Is(why, join.ErrTruncated):
		return fmt.Sprintf("A TRUNCATE is not checked: %v.", join.ErrTruncated)
	case errors.Is(why, mapping.ErrLongList):
		return fmt.Sprintf("%s is refused whole: %v.", what, mapping.ErrLongList)
	case isMissing:
		return fmt.Sprintf("%s cannot be mapped: %v. %s", what, missing, seeLog)
	}
	return what + " cannot be read or mapped. " + seeLog
}

var doubtFates = map[mapping.DoubtKind]fate{
	mapping.Edited: edited, mapping.UnknownValue: unknownValue, mapping.Orphan: orphaned, mapping.Emptied: emptied,
}

// doubtLocked logs the first doubt with each detail, and returns its entry. A record that cannot be read again has the key of the
// doubt as its input, so that a mapping which ignores it on purpose ends the doubt.
func (p *Pipeline) doubtLocked(d *mapping.Doubt, place string, input uint64) entry {
	if p.Recorded == nil && p.Export == nil && len(p.noted) < maxReported { // spex attach is still writing its mapping
		p.sayOnce("not checked: "+d.Detail, "first", place)
		if d.Kind == mapping.UnknownValue {
			p.sayOnce(noteIgnore)
		}
	}
	return entry{fate: doubtFates[d.Kind], spec: d.Spec, instance: d.Instance, detail: d.Detail, input: cmp.Or(input, d.Key)}
}

// countEditLocked counts an edit or a deletion that only the response to a step shows.
func (p *Pipeline) countEditLocked(it *item, r *spexv1.StepResponse) {
	var d *mapping.Doubt
	if r.Effect == client.EffectForgotten {
		d = p.Mapping.Forgotten(it.step.Spec, r.State)
	}
	if edit := p.counted.take(it.step, r.Effect); edit != "" {
		i := slices.IndexFunc(p.Mapping.Facts, func(f *mapping.Fact) bool {
			return f.MissesEdits() && f.Spec == it.step.Spec && f.Action == it.step.Action
		})
		if i >= 0 {
			d = p.Mapping.Facts[i].Doubt(edit, it.step.Id)
		}
	}
	if d != nil {
		e := p.doubtLocked(d, it.place.String()+", instance "+it.step.Id, inputOf(p.Mapping, it.place, it.at))
		e.of = it.fingerprint()
		p.books.add(e, 1)
	}
}

// countStep counts a step that no shard counts in that way.
func (p *Pipeline) countStep(f fate, it *item, detail string) {
	p.books.add(p.entryOfStep(f, it, detail), 1)
}

func (p *Pipeline) entryOfStep(f fate, it *item, detail string) entry {
	e := entry{fate: f, spec: it.step.Spec, instance: it.step.Id, input: inputOf(p.Mapping, it.place, it.at), detail: detail}
	if it.ready != nil && !slices.Contains(p.specNames(), e.spec) {
		e.spec = ""
	}
	e.of = it.fingerprint().with(p.Mapping.Checksum) // another mapping makes other steps
	return e
}

// countRefusal counts a step that Spex has refused for good.
func (p *Pipeline) countRefusal(it *item, why error) {
	if it.step.Reading == nil {
		p.countStep(refusedAndCounted, it, "")
		return
	}
	reason := ""
	if e, ok := errors.AsType[*client.Error](why); ok {
		reason = " with " + strings.TrimPrefix(e.Reason.String(), "REASON_")
	}
	advice := seeLog
	if it.ready != nil {
		advice = seeAside
	}
	e := p.entryOfStep(refused, it, fmt.Sprintf("A step of the record at %s was refused%s. %s", it.place, reason, advice))
	if errors.Is(why, client.ErrPermissionDenied) { // the token may not mark the instance either
		e.instance = ""
	}
	p.books.add(e, 1)
}
