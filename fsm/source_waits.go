package fsm

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// minSourceHold is the shortest time for which an observation is held while another source is behind.
const minSourceHold = time.Second

// sourceWaitHandler holds the records that were read ahead of the other sources of their specification, or of the other topics, partitions
// and files of their own mapping: a step that lacks its instance, and a deletion. It has no state of its own.
// Only the leader knows the watermarks: it sets source_behind in the command, and proposes the end of the hold.
//
// For example, "pay, at 10:01" is read from the topic payments before the topic orders has begun the order, and is held. It is judged when
// the order begins. If both topics are read past 10:01 first, the order is older than they are, and the step is skipped.
type sourceWaitHandler struct {
	shard *Shard
	entry *machine.EntryInfo
}

func (s *Shard) sourceWaits() sourceWaitHandler {
	return sourceWaitHandler{shard: s, entry: &s.machine.EntryInfo}
}

// skipOrHold handles an observation that finds no instance, and neither begins nor adopts one. It holds it while a source that may begin
// the instance is behind, and else skips it. rec may be nil.
func (w sourceWaitHandler) skipOrHold(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, req judge.StepRequest) machine.Result {
	shouldWait := mustAwaitSources(c) && !w.isDeletion(c)
	if shouldWait && w.shard.hasSpareHolds(key) {
		return w.hold(key, rec, c)
	}
	// A program may bring the beginning at any time. So may a source that is ordered only by its times, as with a webhook that is retried.
	isOfProgram := adopts(c) && c.GetObservation().GetPosition() == nil && w.entry.Level >= feature.AdoptionRaces
	mayBeginLater := shouldWait || isOfProgram || c.GetObservation().GetReading().GetSkewMillis() != 0
	return w.skip(key, c, req, mayBeginLater)
}

// mustAwaitSources reports whether a source was behind when the observation c arrived, and c has not been held for it yet.
func mustAwaitSources(c *statev1.Step) bool {
	return c.GetObservation().GetSourceBehind() && !followsUnknownSteps(c)
}

func (w sourceWaitHandler) hold(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step) machine.Result {
	held := proto.CloneOf(c) // the decoder of log entries reuses the memory of c
	held.After = []string{spec.Initialisation}
	return w.shard.holdStep(rec, key, held)
}

// skip answers an observation that is not judged for want of its instance's beginning. If that may still arrive, the step counts as
// missing, so that the later steps are not held against the instance.
func (w sourceWaitHandler) skip(key machine.Key, c *statev1.Step, req judge.StepRequest, mayBeginLater bool) machine.Result {
	isStep := cmp.Or(c.GetAction(), c.GetToState()) != ""
	if mayBeginLater && isStep && w.entry.Level >= feature.SeveralStreams {
		w.shard.missingSteps().recordStep(c, missingstep.TooEarly, req.Arrived)
	}
	return w.shard.storeNoStep(key, w.shard.loadRecord(key), c, req, judge.EffectSkipped)
}

// waitedInVain reports whether the observation c has been held for the sources, and cannot be a step of the instance that they have
// brought: it happened before the adoption, or was committed before the beginning. It is then skipped, as if there were no instance.
func (w sourceWaitHandler) waitedInVain(rec *judge.InstanceRecord, c *statev1.Step, req judge.StepRequest) bool {
	if !followsUnknownSteps(c) || !w.endsWithSources(c) {
		return false
	}
	req.OrderEvidence = judge.EvidenceOf(c, &req, w.entry.Now)
	if first := rec.Live.GuessedAdoption(); first != nil {
		return req.Precedes(first) && !w.shard.mayFollowAdoption(rec, w.shard.judge.Spec(rec.Live.Spec), c, &req)
	}
	if rec.Live.Adopted || !rec.Live.History.Has(1) {
		return false
	}
	first := rec.Live.History.At(1)
	isCreation := !first.HasFlag(judge.GuessedBeginning)
	return isCreation && req.CommittedBefore(first)
}

// endsWithSources reports whether a hold of the step c ends when the sources have passed it, even if its instance begins meanwhile.
func (w sourceWaitHandler) endsWithSources(c *statev1.Step) bool {
	st := heldStep{cmd: c}
	return st.awaitsSource() && !st.waitsToAdopt() && w.entry.Level >= feature.SeveralStreams
}

// holdDeletion holds the deletion c of a live instance while a source is behind, and reports whether it has. A step that is still to be
// read would otherwise begin another instance, and could withdraw no finding. If there is one, c may use the room for steps with causes.
func (w sourceWaitHandler) holdDeletion(rec *judge.InstanceRecord, c *statev1.Step, req *judge.StepRequest) bool {
	if !mustAwaitSources(c) || !w.isDeletion(c) {
		return false
	}
	mayHold := w.shard.hasSpareHolds(rec.Key) || w.shard.judge.MayBeAtFault(rec.Live, cmp.Or(req.EventTime, req.Arrived))
	return mayHold && w.hold(rec.Key, rec, c).Err == nil
}

// contradictsGuess reports whether c is an existing row from before a step of another stream, which has made Spex guess another first
// state for the instance. That step was judged in the wrong state, so the row must not pass for old news.
func contradictsGuess(in *judge.Instance, c *statev1.Step) bool {
	o := c.GetObservation()
	if o.GetMode() != statev1.Observation_MODE_SNAPSHOT || !o.GetReading().GetSeveralStreams() || !in.History.Has(1) {
		return false
	}
	first := in.History.At(1)
	isEarlier := c.GetEventTime() != 0 && c.GetEventTime() < first.Happened()
	return isEarlier && first.HasFlag(judge.GuessedBeginning) && first.T.To != c.GetToState()
}

// takeDeletionBefore carries out a held deletion of an identifier, if the new observation c came after it, and so is of another instance.
func (w sourceWaitHandler) takeDeletionBefore(key machine.Key, c *statev1.Step) {
	next := heldStep{cmd: c, arrived: w.entry.Now}
	cameBefore := func(_ *judge.InstanceRecord, st heldStep) bool {
		oneStream := st.cmd.GetObservation().GetPosition().GetSource() == c.GetObservation().GetPosition().GetSource()
		return w.isDeletion(st.cmd) && (oneStream || st.commit().Before(next.commit()))
	}
	for _, st := range w.shard.removeHeld(key, cameBefore) {
		w.shard.takeHeld(key, st)
	}
}

// areBehind reports whether a held step of an identifier must go on waiting, because it waits for other sources and their watermark in h
// has not reached it. Of the steps that wait to adopt the instance, only the earliest counts: once the sources have passed it, the wait is
// over.
func (w sourceWaitHandler) areBehind(key machine.Key, h machine.Horizon) bool {
	waits := func(st heldStep) bool {
		return st.awaitsSource() && h.Of(machine.SpecKey{Namespace: key.Namespace, Name: st.cmd.GetObservation().GetSpec()}) < st.happened()
	}
	steps := w.shard.heldStepsOf(key).all()
	mayAdoptNow := func(st heldStep) bool { return st.waitsToAdopt() && !waits(st) }
	return slices.ContainsFunc(steps, waits) && !slices.ContainsFunc(steps, mayAdoptNow)
}

// sourceWait says that the held steps of an identifier all go on waiting while the watermark of a specification is before a time. It lets
// the timers pass over the thousands of holds of a backlog without looking them up. The zero value says nothing.
type sourceWait struct {
	spec  string
	until int64
}

// earliestSourceWait returns the wait of the held steps of one identifier.
func earliestSourceWait(steps []heldStep) (wait sourceWait) {
	for _, st := range steps {
		switch name := st.cmd.GetObservation().GetSpec(); {
		case !st.awaitsSource():
		case wait.spec == "":
			wait = sourceWait{name, st.happened()}
		case wait.spec != name:
			return sourceWait{}
		default:
			wait.until = min(wait.until, st.happened())
		}
	}
	return wait
}

// behindTest returns a function that does what areBehind does for the identifier of e, and is quick if it is called for many in a row.
func (w sourceWaitHandler) behindTest(h machine.Horizon) func(e heldStepDeadline) bool {
	var last machine.SpecKey
	var watermark int64
	return func(e heldStepDeadline) bool {
		if key := (machine.SpecKey{Namespace: e.key.Namespace, Name: e.wait.spec}); key != last {
			last, watermark = key, h.Of(key)
		}
		return e.wait.spec != "" && watermark < e.wait.until || w.areBehind(e.key, h)
	}
}

// anyDue reports whether the holds of some identifier are about to end, since the watermarks in h have passed its steps.
func (w sourceWaitHandler) anyDue(h machine.Horizon) (due bool) {
	w.shard.held.Scan(func(held *heldSteps) bool {
		due = slices.ContainsFunc(held.steps, heldStep.awaitsSource) && !w.areBehind(held.key, h) &&
			held.firstEnd().at <= w.entry.Now+int64(minSourceHold)
		return !due
	})
	return due
}

// commit returns what a held step says about the commit of its change.
func (st heldStep) commit() timeline.Commit {
	return judge.CommitOf(st.cmd.GetObservation().GetReading(), st.happened())
}

// awaitsSource reports whether a step is held because a source of its specification is behind.
func (st heldStep) awaitsSource() bool { return st.cmd.GetObservation().GetSourceBehind() }

// isDeletion reports whether the observation c deletes its instance, and may wait for the steps that other streams may still bring.
func (w sourceWaitHandler) isDeletion(c *statev1.Step) bool {
	return c.GetObservation().GetMode() == statev1.Observation_MODE_FORGET && w.endsWithSources(c)
}

// waitsToAdopt reports whether a held step is a row of an outbox that can adopt its unknown instance, but waits because another source may
// have an earlier step. In the end, the earliest of these rows adopts the instance (earlyOutboxRowHandler.adoptByFirst).
func (st heldStep) waitsToAdopt() bool {
	return st.awaitsSource() && adopts(st.cmd) && otherSourcesOf(st.cmd) != typesv1.OtherSources_OTHER_SOURCES_UNSPECIFIED
}
