package fsm

import (
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// The marks of global positions keep most old records of an erased instance away. From feature.ReadAgain on, two more kinds of marks
// cover the rest. They too know only the group of the identifier. Their time keeps them from hiding the new instances of that group.
//
//   - A position that is not global, such as the version of a row, hides the records up to its number that happened until its time.
//   - A mark of anySource has only the time of the erasure. It stands for positions that were forgotten before the erasure, and for
//     copies of records in other files. It counts only in a run that reads again.

// anySource is the name of no source.
const anySource = ""

// keepErased adds the marks of both kinds for an identifier that is being erased. rec is nil if the shard has forgotten it.
func (ms *highWaterMarks) keepErased(key Key, rec *instanceRecord, now int64, level uint32) {
	if level < feature.ReadAgain || rec != nil && rec.positions == nil {
		return
	}
	m := highWaterMark{namespace: key.Namespace, group: groupOf(key), sourcePosition: sourcePosition{sourceStream: sourceStream{source: anySource}, time: now}}
	ms.add(m, level)
	if rec == nil {
		return
	}
	for _, p := range rec.positions.all() {
		if !p.global && p.read != nil {
			latest := min(p.time+rules.Skew, now) // the clock of the source may be ahead
			m.sourcePosition = sourcePosition{sourceStream: p.sourceStream, major: p.major, minor: p.minor, time: latest}
			ms.add(m, level)
		}
	}
}

// mayBeErased reports whether a step of spex ingest may be an old record of an erased instance, for all that the marks know.
func (ms *highWaterMarks) mayBeErased(key Key, c *statev1.Step) bool {
	o := c.GetObservation()
	if ms.tree.Len() == 0 || o.GetReading() == nil || o.GetPosition() == nil {
		return false
	}
	at := positionOf(dedupePosition(o), o.GetSpec(), 0)
	happenedBy := func(m *highWaterMark) bool { return c.GetEventTime() != 0 && c.GetEventTime() <= m.time }
	for _, group := range [...]uint32{groupOf(key), anyGroup} {
		if m := ms.find(key.Namespace, group, at); m != nil && (at.global || happenedBy(m)) {
			return true
		}
		if o.GetReading().GetAgain() == 0 {
			continue
		}
		erasure := ms.find(key.Namespace, group, sourcePosition{sourceStream: sourceStream{source: anySource}})
		readLongAgo := at.global && ms.find(key.Namespace, 0, at) != nil
		if erasure != nil && (readLongAgo || happenedBy(erasure)) {
			return true
		}
	}
	return false
}

// hides is mayBeErased for a step from before all that the shard knows of its identifier. rec may be nil.
func (ms *highWaterMarks) hides(key Key, rec *instanceRecord, c *statev1.Step, level uint32) bool {
	if level < feature.ReadAgain || ms.tree.Len() == 0 {
		return false
	}
	unknown := rec == nil || rec.incarnation == 0 || wasAdoptedAfter(rec, c)
	return unknown && ms.mayBeErased(key, c)
}

// wasAdoptedAfter reports whether the instance of a record was adopted after a step happened, as when it comes back after an erasure.
func wasAdoptedAfter(r *instanceRecord, c *statev1.Step) bool {
	in := r.live
	if in == nil || !in.adopted || !in.history.has(1) {
		return false
	}
	return c.GetEventTime() != 0 && c.GetEventTime() < in.history.at(1).eventTime
}
