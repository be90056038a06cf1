package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// A record that only repeats the state is no step, but its data counts for the previous values of rules.

// applySteplessData gives rules the previous values in an observation that is no step. It reports whether that has changed the instance.
func (j *judge) applySteplessData(version *specVersionState, rec *instanceRecord, o *statev1.Observation, req *stepRequest) (changed bool) {
	in := rec.live
	if req.data == "" || j.entry.level < feature.Previous {
		return false
	}
	changed = in.flagSteplessData()
	if !version.ruleSet.Follows() {
		return changed
	}
	wholeRow := o.GetMode() == statev1.Observation_MODE_SNAPSHOT || o.GetMode() == statev1.Observation_MODE_RESYNC
	mayRace := o.GetPosition() != nil && rec.sharedWithService()
	st := &rules.Step{Seq: in.latest(), Data: req.data, ID: in.id, Meta: in.meta, HeedsLeftOut: true, Unsure: wholeRow || mayRace}
	st.OfRow = o.GetReading().GetDatabase() != 0
	if !in.rules.GetEventClock() { // the order of a log is certain
		st.EventTime = min(req.eventTime, req.arrived+rules.Skew)
	}
	if mayRace && st.EventTime != 0 { // a step within the tolerance is the one that has made the change
		st.EventTime -= version.ageLimits.tolerance
	}
	var noticed bool
	in.rules, noticed = version.ruleSet.Notice(in.rules, st)
	if noticed {
		in.blockReplay()
	}
	return changed || noticed
}

// flagSteplessData notes that the history lacks a record with data, for a later version that reads previous values. It reports whether that
// was not known.
func (in *instance) flagSteplessData() bool {
	if in.hasStepless() {
		return false
	}
	in.rows.RecordDropped(rules.NoAction)
	return true
}

// hasStepless reports whether the history may lack records that had data, and were no step. A sender that names states sends many.
func (in *instance) hasStepless() bool {
	if slices.Contains(in.rows.Record.GetUnrecorded(), rules.NoAction) {
		return true
	}
	return in.history.lastWith(featureOfState) > 1 // any sender names the state of a beginning
}

// noticeLate is applySteplessData for a record that happened before the latest step. No replay can give it a place. So if it tells
// something new, its fields become unknown, and the findings that it could explain are withdrawn.
func (s *Shard) noticeLate(version *specVersionState, rec *instanceRecord, c *statev1.Step, req *stepRequest) {
	in := rec.live
	if req.data == "" || !version.ruleSet.Follows() {
		return
	}
	late := version.missingStep(in, c, missingstep.TooLate, req.arrived, s.judge.orderTolerance(version, in))
	changesAt := func(at int64) bool { return version.ruleSet.Changes(req.data, in.dataUntil(at)) }
	if !changesAt(late.From) || !changesAt(late.Until) { // a service may tell of the same change a moment later
		return
	}
	in.rules, _ = version.ruleSet.Notice(in.rules, &rules.Step{Seq: in.latest(), Data: req.data, ID: in.id, Meta: in.meta, HeedsLeftOut: true, Unranked: true})
	in.blockReplay()
	if version.mayHaveBroken(in) {
		marks := in.missing
		late.Actions = []string{spec.Unknown} // the record explains no transition, and no total
		in.missing = append(slices.Clip(marks), late)
		faultExcuser{&s.judge, version, rec.key, in}.withdrawSteps(rec, late)
		in.missing = marks
	}
	s.countUninserted(rec, c)
	s.storeRecord(rec)
}

// repeatsEarlierState reports whether a late record names only the state that the instance had at its time.
func (in *instance) repeatsEarlierState(c *statev1.Step, req *stepRequest) bool {
	from, to := c.GetObservation().GetFromState(), c.GetToState()
	if c.GetAction() != "" || from != "" && from != to {
		return false
	}
	earlier := in.stepsUntil(req.eventTime)
	return len(earlier) > 0 && earlier[0].t.To == to
}

// stepsUntil returns the recent steps that happened by a time, the latest first.
func (in *instance) stepsUntil(at int64) (list []*step) {
	h := &in.history
	for seq, n := in.latest(), 0; h.has(seq) && n < MaxReplayed; seq, n = h.before(seq), n+1 {
		if st := h.at(seq); st.timelineStep(seq, 0).Time <= at {
			list = append(list, st)
		}
	}
	return list
}

// dataUntil returns the data of the result of stepsUntil.
func (in *instance) dataUntil(at int64) (list []rules.Data) {
	for _, st := range in.stepsUntil(at) {
		list = append(list, st.data)
	}
	return list
}
