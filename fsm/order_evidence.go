package fsm

import (
	"cmp"
	"slices"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// orderEvidence is what a history keeps of a request so that its step can find its place, and be judged again. It is empty before
// feature.Order, and for most steps without an event time.
type orderEvidence struct {
	// extra is immutable, and nil for most steps.
	extra *statev1.RareEvidence
	// source is that of timeline.Step, and so is database.
	source   uint32
	database uint16
	flags    orderFlags
}

// orderFlags are stored. The usual ones have the low bits, which take one byte.
type orderFlags uint16

const (
	// movable: the step can be judged again, and a late step can pass it.
	movable orderFlags = 1 << iota
	// newestSoFar: no step before this one has a later time, or lacks a cause. The search for the place of a later step ends here.
	newestSoFar
	// namedState and namedFrom: the request has named the state after the step, and the state before it.
	namedState
	namedFrom
	// ofSource: the request had a position.
	ofSource
	// mixedReporters: both a program and a source have told of steps of the instance.
	mixedReporters
	// arrivedLate: the step arrived after one that happened later, by the times or by better evidence.
	arrivedLate
	// hasVersion: the position or the version of the request is in rare.
	hasVersion
	// guessedBeginning: this first step was derived from a record that did not say that it begins the instance.
	guessedBeginning
	// reportedTwice: both a program and a source have told of this step.
	reportedTwice
	// replayBarrier: something that is no step has changed the instance after this step had arrived, so no replay can cross it.
	replayBarrier
	// choiceBit is the lowest bit of an timeline.Choice.
	choiceBit
	choiceMask = choiceBit * orderFlags(timeline.AgainstTimes|timeline.First|timeline.Last)
)

func (e *orderEvidence) hasFlag(f orderFlags) bool { return e.flags&f != 0 }

func (e *orderEvidence) setFlag(f orderFlags, set bool) {
	if set {
		e.flags |= f
	} else {
		e.flags &^= f
	}
}

func (e *orderEvidence) choice() timeline.Choice {
	return timeline.Choice(e.flags & choiceMask / choiceBit)
}

func (e *orderEvidence) choose(c timeline.Choice) {
	e.flags = e.flags&^choiceMask | orderFlags(c)*choiceBit
}

// editExtra replaces rare by a copy, and returns that for the caller to change.
func (e *orderEvidence) editExtra() *statev1.RareEvidence {
	if e.extra == nil {
		e.extra = &statev1.RareEvidence{}
	} else {
		e.extra = proto.CloneOf(e.extra)
	}
	return e.extra
}

// heedsOrder reports whether the entry looks at when the steps of a specification happened.
func (j *judge) heedsOrder(version *specVersionState) bool {
	return j.entry.level >= feature.Order && !j.keepsArrivalOrder && !version.definition.GetArrivalOrder()
}

// reordersSteps reports whether late steps of an instance can take their place.
func (j *judge) reordersSteps(version *specVersionState, in *instance) bool {
	return j.heedsOrder(version) && j.looksUp(version) && !in.rules.GetEventClock()
}

// gatherEvidence returns what a request tells about when its step happened.
func (p *stepPipeline) gatherEvidence(req *stepRequest) orderEvidence {
	if !p.judge.heedsOrder(p.version) || p.in.rules.GetEventClock() {
		return orderEvidence{}
	}
	e := evidenceOf(p.cmd, req, p.entry.now)
	if !e.hasFlag(movable) || p.omits.misdating {
		return e
	}
	dated := stepRequest{stepInput: req.stepInput, arrived: req.arrived, orderEvidence: e}
	dated.flagIfMisdated(p.version, p.in)
	return dated.orderEvidence
}

// mayMove reports whether a request is of a kind whose step may take another place than that of its arrival.
func mayMove(c *statev1.Step) bool {
	o := c.GetObservation()
	switch o.GetMode() {
	case statev1.Observation_MODE_SNAPSHOT, statev1.Observation_MODE_RESYNC, statev1.Observation_MODE_FORGET:
		return false
	}
	return !fromLog(c) && c.GetBehind() == "" && (o.GetPast() == nil || onlyAnnounces(o.GetPast())) && !isBackfillOnly(c)
}

// programVersionSource is the source of the steps to which a program has given a version.
const programVersionSource = 1

// evidenceOf returns the evidence of a request for a step at the time now.
func evidenceOf(c *statev1.Step, req *stepRequest, now int64) (e orderEvidence) {
	o := c.GetObservation()
	position, reading := o.GetPosition(), o.GetReading()
	numbered := position != nil && !position.GetGlobal()
	var commit int64
	if reading.GetDatabase() != 0 {
		commit = cmp.Or(reading.GetCommitTime(), req.eventTime)
	}
	if req.eventTime == 0 && commit == 0 && !numbered {
		return e
	}
	e.setFlag(movable, mayMove(c))
	e.setFlag(namedState, c.GetToState() != "")
	e.setFlag(namedFrom, o.GetFromState() != "")
	e.setFlag(ofSource, position != nil)
	e.setFlag(hasVersion, numbered)
	overtakable := commit != 0 && req.arrived != now // later changes of its source may have passed it while it was held
	if position != nil && (numbered || !overtakable && (commit != 0 || reading.GetSkewMillis() == 0)) {
		e.source = max(uint32(xxhash.Sum64String(position.GetSource())), 1)
	}
	if commit != 0 {
		e.database = shortChecksum(reading.GetDatabase())
	}
	ownCommit := commit != 0 && commit != req.eventTime
	usual := !ownCommit && !numbered && len(req.causes)+len(req.missing) == 0 && req.arrived == now
	ownTime := commit == 0 && reading.GetOutbox() != 0
	tellsMore := ownTime || c.GetDoubtMillis() != 0 || c.Version != nil || reading.GetDeletion()
	if usual && !tellsMore {
		return e
	}
	e.extra = &statev1.RareEvidence{Causes: req.causes, MissingCauses: req.missing, HeldNanos: now - req.arrived, DoubtMillis: c.GetDoubtMillis()}
	e.extra.Deletion = reading.GetDeletion()
	if ownTime {
		e.extra.Outbox = reading.GetOutbox()
	}
	if ownCommit {
		e.extra.CommitTime = commit
	}
	if numbered {
		e.extra.Major, e.extra.Minor = position.GetMajor(), position.GetMinor()
	} else if c.Version != nil {
		e.setFlag(hasVersion, true)
		e.source, e.extra.Major = programVersionSource, c.GetVersion()
	}
	return e
}

func shortChecksum(sum uint32) uint16 { return max(uint16(sum^sum>>16), 1) }

// outbox returns what stands for the outbox that a step has come from, or 0.
func (e *orderEvidence) outbox() uint16 {
	switch {
	case e.hasFlag(ofSource):
		return 0
	case e.extra.GetOutbox() != 0:
		return shortChecksum(e.extra.Outbox)
	}
	return e.database
}

// forPlannedStep returns the evidence for one of the steps that a request with this evidence stores. Only the last of them is its own.
func (e orderEvidence) forPlannedStep(st plannedStep, own bool) orderEvidence {
	begins := st.t.From == ""
	switch {
	case !own && begins:
		e.flags &^= namedState | namedFrom
	case !own:
		e = orderEvidence{flags: e.flags & (movable | ofSource | mixedReporters)}
	case st.kind == stepInferred || st.kind == stepAdopted:
		e.setFlag(namedState, e.flags != 0)
	}
	e.setFlag(guessedBeginning, begins && e.hasFlag(guessedBeginning))
	e.setFlag(movable, st.kind != stepAdopted && e.hasFlag(movable)) // a history lacks what an adoption needs to be judged
	return e
}

// askedStep returns a step that has only what its request says; see step.asked.
func (j *judge) askedStep(version *specVersionState, in *instance, c *statev1.Step, req *stepRequest) step {
	t := j.askedBy(j.versionForRequest(version, in, req), in.state, c)
	t.From = c.GetObservation().GetFromState()
	st := step{t: &t, time: j.entry.now, stepInput: req.stepInput, orderEvidence: req.orderEvidence}
	st.setFlag(namedState, t.To != "")
	if t.Action == "" {
		st.kind = stepInferred
	}
	return st
}

// arrived returns when the request of a step arrived.
func (st *step) arrived() int64 { return st.time - st.extra.GetHeldNanos() }

// happened returns the time of the commit of a step, or else its event time. It is 0 if the step has neither.
func (st *step) happened() int64 { return cmp.Or(st.extra.GetCommitTime(), st.eventTime) }

// timelineStep returns the evidence of a step as package timeline sees it. A time that is missing or impossible counts as that of the arrival.
func (st *step) timelineStep(seq uint64, tolerance int64) timeline.Step {
	at, arrived := st.happened(), st.arrived()
	s := timeline.Step{Seq: seq, Source: st.source, Database: st.database, Commit: at, Time: at, Tolerance: tolerance, Choice: st.choice()}
	if at == 0 || at > arrived+rules.Skew {
		s.Time = arrived
	}
	s.NotAfter = min(s.Time, arrived)
	if r := st.extra; r != nil {
		s.Causes, s.Tolerance = r.Causes, max(tolerance, r.ToleranceNanos)
		s.Uncertainty, s.Misdated = st.clockUncertainty(), r.Misdated
		s.Versioned, s.Version = st.hasFlag(hasVersion), [2]uint64{r.Major, r.Minor}
		s.OnlyByVersion = s.Versioned && !st.hasFlag(ofSource)
	}
	return s
}

// isUninserted reports whether a step has come late, and could not take its place.
func (st *step) isUninserted() bool { return st.hasFlag(arrivedLate) && !st.hasFlag(movable) }

// sameTransaction reports whether two steps are changes of one transaction.
func (st *step) sameTransaction(o *step) bool {
	return st.database != 0 && st.database == o.database && st.happened() == o.happened()
}

// waitedFor reports whether a step has waited in vain for a request.
func (st *step) waitedFor(id string) bool { return slices.Contains(st.extra.GetMissingCauses(), id) }

// asked returns the transition of a movable step without the parts that Spex has derived.
func (st *step) asked() (t model.Transition) {
	if st.isImplied() { // its record has only said in which state the instance stayed
		return model.Transition{From: st.t.To, To: st.t.To}
	}
	if st.hasFlag(namedFrom) {
		t.From = st.t.From
	}
	if st.kind == stepReported {
		t.Action = st.t.Action
	}
	if st.hasFlag(namedState) {
		t.To = st.t.To
	}
	return t
}

// isImplied reports whether a step only leads to the state that a request has named as its old state, or once did.
func (st *step) isImplied() bool {
	return st.kind == stepMissed || st.kind == stepSetAside && st.t.Action == spec.Missed
}

// belongsToNext reports whether a step bridges for the request of the next step. A record that keeps its old state, and has no
// action, stores the missed step alone.
func (st *step) belongsToNext(level uint32) bool {
	standsAlone := level >= feature.LoneMissed && st.hasFlag(namedFrom)
	return st.isImplied() && !standsAlone
}
