package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// remindEvery is how often the log repeats what a run waits for.
const remindEvery = time.Minute

// Effects names the effects of steps, by their numbers.
var Effects = [...]string{
	client.EffectStep: "step", client.EffectBegan: "began", client.EffectAdopted: "adopted", client.EffectResynced: "resynced",
	client.EffectUnchanged: "unchanged", client.EffectAlreadyRead: "already_read", client.EffectSkipped: "unknown", client.EffectForgotten: "forgotten",
	client.EffectOutOfOrder: "out_of_order", client.EffectMaybeErased: "maybe_erased", client.EffectMaybeRepeated: "maybe_repeated",
}

// Counts is what a run has done so far.
type Counts struct {
	// Records is the number of records that were read. The mapping leaves Unmatched ones out on purpose, and Bad ones cannot be mapped.
	Records, Unmatched, Bad int64
	// Steps is the number of steps of the other records. Each is Waiting, is Refused, or has one of the Effects.
	Steps, Waiting, Refused int64
	Effects                 [len(Effects)]int64
	// OtherMapping counts the steps of records that were read before with another mapping. They may never have been judged.
	OtherMapping int64
	// Unplaced counts the steps that were to adopt an instance, and were not judged since nothing tells its state before them.
	Unplaced int64
	// Incomplete counts the records that were mapped without a column or an old value that the mapping needs.
	Incomplete int64
	// Edited counts the changes and deletions of rows that the mapping has no meaning for, and UnknownValues the records with a value
	// that no step knows. Orphans counts the existing rows whose instance has no row.
	Edited, UnknownValues, Orphans int64
	// Unaccounted counts the records that were dropped without a reason.
	Unaccounted int64
	// Misread counts the amounts that were sent with a decimal mark that later ones have put in doubt.
	Misread int64
	// DroppedFields counts the unusable values in data and meta that ready steps were sent without.
	DroppedFields int64
	// Replaced counts the instances that ReadAgain has judged anew, and Kept those that it could not.
	Replaced, Kept int64
	// Conformance counts the steps that this run has added to histories.
	Conformance map[string]int64
	// Faults has what was wrong with those that were forbidden.
	Faults Faults
	// Specs has the specifications that the steps may be of.
	Specs []string
	// Source is the last status of the source.
	Source source.Status
	// WaitsFor is why steps cannot be stored at present, or "".
	WaitsFor string
	// WaitsForShard is the shard that WaitsFor names, or 0.
	WaitsForShard uint32
}

// An obstacle is why a lane waits for Spex. The zero value is none.
type obstacle struct {
	obstacleKind
	text string
}

// obstacleKind tells apart the obstacles that get their own lines in the log. shard is 0 unless one shard is the cause.
type obstacleKind struct {
	reason typesv1.Reason
	shard  uint32
}

func (p *Pipeline) obstacleOf(err error) obstacle {
	o := obstacle{text: p.Describe(err)}
	e, ok := errors.AsType[*client.Error](err)
	if !ok {
		return o
	}
	o.reason = e.Reason
	if e.Shard != 0 && e.Temporary() {
		o.shard, o.text = e.Shard, fmt.Sprintf("shard %d: %s", e.Shard, o.text)
	}
	return o
}

// Deviations returns how many steps were forbidden, or could not be judged.
func (c Counts) Deviations() int64 {
	return c.Conformance[client.ConformanceForbidden] + c.Conformance[client.ConformanceUnclear]
}

// Dropped returns how many steps Spex has neither judged nor refused, although they may be new.
func (c Counts) Dropped() int64 {
	return c.Effects[client.EffectOutOfOrder] + c.Effects[client.EffectMaybeErased] + c.Effects[client.EffectMaybeRepeated]
}

// skipped returns how many records and refused steps were not checked.
func (c Counts) skipped() int64 {
	return c.Bad + c.Refused + c.Incomplete + c.Edited + c.UnknownValues + c.Orphans + c.Unaccounted
}

// Counts returns a copy of the counts.
func (p *Pipeline) Counts() Counts {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.counts
	c.Specs = p.specNames()
	p.books.fill(&c)
	c.Conformance, c.Faults = maps.Clone(c.Conformance), maps.Clone(c.Faults)
	first := cmp.Or(p.waits[:]...)
	c.WaitsFor, c.WaitsForShard = first.text, first.shard
	c.Source.GapReason = p.gapReason
	if c.Source.Gaps += p.gaps; p.Look == nil {
		c.Waiting = c.Steps - c.Refused
		for _, n := range c.Effects {
			c.Waiting -= n
		}
	}
	return c
}

// Ready returns why records do not get from the source to Spex, and "" if they do, or if another copy does the work.
func (p *Pipeline) Ready() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch why := cmp.Or(p.waits[:]...).text; {
	case why != "":
		return "waiting for Spex: " + why
	case !p.reported:
		return "starting"
	case p.counts.Source.Err != nil:
		return "waiting for the source: " + p.counts.Source.Err.Error()
	}
	return p.stall.reason
}

func (p *Pipeline) count(change func(*Counts)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.counts)
}

func (p *Pipeline) countResults(batch []item, results []*spexv1.TransitionResult) {
	p.count(func(c *Counts) {
		for i, result := range results {
			r := result.GetResponse()
			if r == nil {
				continue
			}
			p.noteReplaced(r)
			if batch[i].step.Reading.GetSkipped() {
				continue
			}
			p.noteDropped(&batch[i], r)
			p.countEditLocked(&batch[i], r)
			effect := r.Effect
			if int(effect) >= len(c.Effects) || effect < 0 { // of a later release
				effect = client.EffectStep
			}
			// The client makes UUIDs, whose duplicates are retries of this run. Other ids, and those of ready steps, are those of events.
			if r.Duplicate && (p.ready != nil || uuid.Validate(result.RequestId) != nil) {
				effect = client.EffectAlreadyRead
			}
			if step := batch[i].step; effect == client.EffectSkipped && IsAside(step) {
				effect = client.EffectUnchanged
			}
			if c.Effects[effect]++; effect < typesv1.Effect_EFFECT_UNCHANGED {
				c.Conformance[r.Conformance]++
				c.Faults.add(r)
			}
		}
	})
}

// Report implements source.Sink.
func (p sink) Report(s source.Status) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch before := p.counts.Source; {
	case s.Err != nil && before.Err == nil:
		p.Log.Warn("waiting for the source", "error", s.Err)
	case s.Err == nil && before.Err != nil:
		p.Log.Info("the source can be read again")
	}
	if s.Standby && !p.counts.Source.Standby {
		p.Log.Info("standing by: another copy of this mapping does the work")
	}
	if s.Gaps > p.counts.Source.Gaps {
		p.gapReason = s.GapReason
		p.strays.gap()
		p.opened.Add(1)
	}
	p.counts.Source, p.reported = s, true
}

// noteWait records what a lane waits for, which may be nothing. It logs each kind of reason, and the end of the outage.
func (p *Pipeline) noteWait(lane int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.waits[lane] = obstacle{}
		if len(p.said) > 0 && cmp.Or(p.waits[:]...).text == "" {
			clear(p.said)
			p.Log.Info("no longer waiting for Spex")
		}
		return
	}
	o := p.obstacleOf(err)
	p.waits[lane] = o
	if last, said := p.said[o.obstacleKind]; !said || time.Since(last) >= remindEvery {
		p.said[o.obstacleKind] = time.Now()
		p.Log.Warn("waiting for Spex", "error", o.text)
	}
}

// watch logs the progress, and warns early of a mapping that finds nothing, until ctx ends.
func (p *Pipeline) watch(ctx context.Context) {
	var first time.Time
	var last Counts
	for logged := time.Now(); signal.Sleep(ctx, time.Second) == nil; {
		if p.joiner != nil {
			p.joiner.Expire(time.Now())
		}
		c := p.Counts()
		p.noteProgress(time.Now(), c)
		if first.IsZero() && c.Records > 0 {
			first = time.Now()
		}
		if !first.IsZero() && time.Since(first) >= unusedAfter {
			p.warnOfUnused()
		}
		if time.Since(logged) >= progressEvery && (c.Records != last.Records || c.Waiting != last.Waiting) {
			logged, last = time.Now(), c
			args := []any{"records", c.Records, "steps", c.Steps, "waiting", c.Waiting, "deviations", c.Deviations(), "skipped", c.skipped() + c.Dropped()}
			if c.Source.LagUnit != "" {
				args = append(args, "lag_"+string(c.Source.LagUnit), c.Source.Lag)
			}
			p.Log.Info("progress", args...)
		}
	}
}

// warnOfUnused logs the parts of the mapping that have found nothing so far, each once.
func (p *Pipeline) warnOfUnused() {
	if p.Recorded != nil || p.ready != nil { // a sample need not have all kinds of rows, and ready steps have no mapping
		return
	}
	p.mapMu.Lock()
	defer p.mapMu.Unlock()
	notes := p.mapper.Unused()
	if c := p.Counts(); c.Records > 0 && c.Steps == 0 {
		notes = append(notes, "the mapping matches nothing: no record has become a step")
	}
	for _, note := range notes {
		if !p.warned[note] {
			p.warned[note] = true
			p.Log.Warn(note)
		}
	}
}
