package ingest

import (
	"strings"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/mapping"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// What the log says once in a run.
const (
	noteOutOfOrder = "records are out of order, as in an export with the newest first, or an older file after a newer one: their steps are dropped. " +
		"Put them in order, oldest first, and use --read-again. If only clocks differ, set clock_skew in the mapping. " +
		"An instance with over a hundred steps needs all its records in one topic, with its id as their key, or in one file. " +
		"With position, a record is also dropped if another one has had its number"
	noteIgnore = "if the mapping leaves these records out on purpose, it can stay as it is: give 'spex ingest' --ignore VALUE or --ignore any, " +
		"or mark the entry under NOT CHECKED as known"
	noteUnplaced      = "steps of unknown instances are skipped, since their action may lead to several states: give the mapping a state, or begins"
	noteMaybeErased   = "steps are dropped that may be of erased instances: Spex keeps no identifiers of these, and cannot tell for sure"
	noteMaybeRepeated = "steps that count once are dropped, since Spex cannot tell whether their rows have counted before, and their totals become unknown: " +
		"set REPLICA IDENTITY FULL on their table"
	noteNoParent = "steps of child rows are not judged, since Spex does not know their instances: the parent's row is missing, is left out by when, " +
		"or is not adopted yet; or the instance was erased, or pruned long ago"
	noteNoEarlierState = "updates of rows are not judged, since Spex does not know their instances, which are adopted in the new state. " +
		"They were pruned long ago, or erased, or are not adopted yet. With REPLICA IDENTITY FULL, they are judged by the old row"
	noteOtherMapping = "the mapping has changed since records were read: they count as they were mapped then. To judge those of a file or topic anew, use --read-again"
	noteKept         = "instances are not judged anew, since they have steps from programs, from other mappings, or from before the start of this input"
	noteWentBack     = "gap: Spex was restored or recovered, and lacks what was read since its backup, unless this input has it all. " +
		"Ingest those files again, oldest first, and with --read-again if newer ones came before them"
	noteEndsEarly = "gap: instances that were judged anew had later steps than this run has read: ingest the rest of their records, oldest first"
)

// noteDropped counts and logs what the response to a step says about records that are not judged. The caller holds p.mu.
func (p *Pipeline) noteDropped(it *item, r *spexv1.StepResponse) {
	p.Export.noteEffect(it, r)
	switch r.Effect {
	case client.EffectOutOfOrder:
		if p.Export != nil {
			break
		}
		if p.sayOnce(noteOutOfOrder); p.badLog.Allow() {
			args := []any{"place", it.place.String(), "instance", it.step.Id}
			if it.step.EventTime != nil {
				args = append(args, "event_time", it.step.EventTime.AsTime().Format(time.RFC3339Nano))
			}
			p.Log.Warn("dropped a step that is out of order", args...)
		}
	case client.EffectSkipped:
		if once := it.step.Once; once != nil && !once.Ends && p.Mapping.Unknown == mapping.Adopt {
			p.counts.Unplaced++
			p.sayOnce(noteNoParent, "first", it.place.String(), "instance", it.step.Id)
		} else if it.step.Adopt {
			p.counts.Unplaced++
			p.sayOnce(noteUnplaced, "first", it.place.String())
		}
	case client.EffectAdopted:
		if read := it.step.Reading; read.GetExisted() && read.GetEarlierState() == "" && it.step.Action == "" && r.Seq == 1 {
			p.counts.Unplaced++
			p.sayOnce(noteNoEarlierState, "first", it.place.String(), "instance", it.step.Id)
		}
	case client.EffectMaybeErased:
		p.sayOnce(noteMaybeErased, "place", it.place.String())
	case client.EffectMaybeRepeated:
		p.sayOnce(noteMaybeRepeated, "place", it.place.String(), "instance", it.step.Id, "action", it.step.Action)
	}
	if r.Reading.GetOtherMapping() {
		repeated := r.Effect == client.EffectAlreadyRead || r.Duplicate
		if repeated {
			p.counts.OtherMapping++
		}
		if p.Mapping.Source.Abilities().ReadsAgain { // otherwise there is nothing to do about it
			p.sayOnce(noteOtherMapping)
			if repeated {
				p.countStep(remapped, it, detailRemapped)
			}
		}
	}
	if r.Reading.GetKept() {
		p.counts.Kept++
		p.sayOnce(noteKept, "first", it.step.Id)
	}
}

// noteReplaced counts an instance that is judged anew. The caller holds p.mu.
func (p *Pipeline) noteReplaced(r *spexv1.StepResponse) {
	if len(r.Reading.GetReplaced()) > 0 {
		p.counts.Replaced++
		p.readings.replaced(r.Reading)
	}
}

// sayOnce logs a warning unless the run has done so. The caller holds p.mu.
func (p *Pipeline) sayOnce(note string, args ...any) {
	if !p.noted[note] {
		p.noted[note] = true
		p.Log.Warn(note, args...)
	}
}

// noteGap counts a gap that the source does not know of.
func (p *Pipeline) noteGap(note string) {
	p.count(func(*Counts) {
		p.gaps++
		p.gapReason = strings.TrimPrefix(note, "gap: ")
		p.opened.Add(1)
		p.sayOnce(note)
	})
}
