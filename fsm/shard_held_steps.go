package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// MaxHeldOfOne is the most steps that are held for one identifier. A further step that would be held is refused.
	MaxHeldOfOne = 100
	// MaxHeld and MaxHeldBytes limit the number and the size of all held steps of a shard, which stay in memory. Beyond either, a step that
	// would be held is refused.
	MaxHeld      = 100_000
	MaxHeldBytes = 64 << 20
	// heldOverhead is roughly the bytes of memory that a held step takes besides its strings.
	heldOverhead = 256
)

// heldStep is a step that the shard has acknowledged, but not yet judged or given a sequence number. When several programs report the steps
// of one instance, a step may arrive before one that it follows from. So a step can name those requests, its causes. The shard holds it
// until all of them have arrived, or the hold ends. A step may likewise wait for its instance to begin.
//
// For example, "ship" names the request of "pay" as its cause, and arrives first. It is held. When "pay" arrives and gets seq 2, "ship" is
// released and gets seq 3. If "pay" has not come by the end of the hold, "ship" is judged without it.
//
// A held step names at least one cause, which may be the beginning of its instance (spec.Initialisation). Its request id is not in the
// request window until it is released. If it cannot be applied then, as when its instance never began, it becomes a lost step, which the
// shard reports.
type heldStep struct {
	cmd *statev1.Step
	// arrived is the time of the log entry that brought the step.
	arrived int64
	// until is when the step stops waiting. The shard then judges it even if causes are missing, or else reports it as lost.
	until int64
	// principal is the authenticated caller that sent the step. What becomes of the step is counted under that name. It is empty before
	// feature.Accounts.
	principal string
}

// size returns the bytes that a held step counts towards the shard's limit for held steps, MaxHeldBytes. Its data is left out.
func (st heldStep) size() int {
	n := heldOverhead + len(st.cmd.GetKey().GetId()) + len(st.cmd.GetAction()) + len(st.cmd.GetToState()) + len(st.cmd.GetRequestId())
	for _, id := range st.cmd.GetAfter() {
		n += len(id)
	}
	n += st.cmd.GetObservation().SizeVT() + len(st.cmd.GetStamp())
	for _, name := range st.cmd.GetSpecs() {
		n += len(name)
	}
	return n
}

// hasValues reports whether a held step carries values that an erasure must remove: data, metadata, its stamp, or what it tells of rows of
// a database, such as a backfill.
func (st heldStep) hasValues() bool {
	hasOwn := st.cmd.GetData() != "" || st.cmd.GetStamp() != ""
	return hasOwn || len(st.cmd.GetObservation().GetMeta()) > 0 || judge.HasRowFields(st.cmd.GetObservation())
}

// happened returns the latest time at which a held step can have happened: its commit time or else its event time, but no later than its
// arrival.
func (st heldStep) happened() int64 {
	return min(st.arrived, cmp.Or(st.cmd.GetObservation().GetReading().GetCommitTime(), st.cmd.GetEventTime(), st.arrived))
}

// isAccessibleTo reports whether a caller that may use an identifier may also see and remove one of its held steps. The caller may if the
// step can be meant for the live instance, or only for specifications in specs, which are those that the caller has access to. rec may be
// nil.
func (st heldStep) isAccessibleTo(rec *judge.InstanceRecord, specs []string) bool {
	sc := scopeOf(st.cmd)
	if rec.Instance() != nil && sc.Has(rec.Spec.Name) {
		return true
	}
	return sc.Within(specs)
}

// scopeOf returns the specifications for which a step can be meant: the one that it names, or else those that its sender has access to. An
// empty result means all.
func scopeOf(c *statev1.Step) machine.SpecScope {
	if name := c.GetObservation().GetSpec(); name != "" {
		return machine.SpecScope{name}
	}
	return c.GetSpecs()
}

// heldSteps has the held steps of one identifier, in the order in which they arrived. Once the shard has it, it is replaced, never changed.
type heldSteps struct {
	key   machine.Key
	steps []heldStep
}

// all returns the held steps of the identifier, in the order of arrival. h may be nil.
func (h *heldSteps) all() []heldStep {
	if h == nil {
		return nil
	}
	return h.steps
}

// find returns the held step with a request id, if there is one. h may be nil.
func (h *heldSteps) find(id string) (heldStep, bool) {
	if h != nil && id != "" {
		for _, st := range h.steps {
			if st.cmd.GetRequestId() == id {
				return st, true
			}
		}
	}
	return heldStep{}, false
}

// firstCause follows the held causes of the step at index i back to a step that waits for no held step, and returns its index. Steps that
// wait for each other in a circle have no such cause: then it returns one of them.
func (h *heldSteps) firstCause(i int) int {
	visited := make([]bool, len(h.steps))
	for !visited[i] {
		visited[i] = true
		after := h.steps[i].cmd.GetAfter()
		if cause := slices.IndexFunc(h.steps, func(st heldStep) bool { return slices.Contains(after, st.cmd.GetRequestId()) }); cause >= 0 {
			i = cause
		}
	}
	return i
}

// firstEnd returns the earliest time at which a held step of the identifier stops waiting, together with the identifier.
func (h *heldSteps) firstEnd() heldStepDeadline {
	e := heldStepDeadline{at: machine.NoDeadline, key: h.key}
	for _, st := range h.steps {
		e.at = min(e.at, st.until)
	}
	e.wait = earliestSourceWait(h.steps)
	return e
}

// snapshotRecord returns the held steps of the identifier in the form in which a snapshot of the shard stores them.
func (h *heldSteps) snapshotRecord() *statev1.Record {
	rec := &statev1.HeldRecord{Key: h.key.Proto()}
	for _, st := range h.steps {
		rec.Steps = append(rec.Steps, &statev1.HeldStepRecord{Step: st.cmd, Time: st.arrived, Until: st.until, Principal: st.principal})
	}
	return &statev1.Record{Kind: &statev1.Record_Held{Held: rec}}
}

// heldStepDeadline is the earliest time at which a held step of an identifier stops waiting. The shard keeps these sorted by time, for the
// leader's timers.
type heldStepDeadline struct {
	at   int64
	key  machine.Key
	wait sourceWait
}

func (e heldStepDeadline) less(o heldStepDeadline) bool {
	if e.at != o.at {
		return e.at < o.at
	}
	return e.key.Compare(o.key) < 0
}

// heldStepsOf returns the held steps of an identifier, or nil if it has none.
func (s *Shard) heldStepsOf(key machine.Key) *heldSteps {
	if s.held.Len() == 0 {
		return nil
	}
	h, _ := s.held.Get(&heldSteps{key: key})
	return h
}

// setHeld replaces the held steps of an identifier. It updates the shard's count and sizes of held steps, and the timers' list of when
// holds end. It keeps the slice steps, which must not change afterwards.
func (s *Shard) setHeld(key machine.Key, steps []heldStep) {
	if old := s.heldStepsOf(key); old != nil {
		s.holdEnds.Delete(old.firstEnd())
		s.held.Delete(old)
		s.heldByNamespace.add(key.Namespace, old.steps, -1)
		for _, st := range old.steps {
			s.heldCount, s.heldBytes = s.heldCount-1, s.heldBytes-st.size()
		}
	}
	if len(steps) == 0 {
		return
	}
	next := &heldSteps{key: key, steps: steps}
	for _, st := range steps {
		s.heldCount, s.heldBytes = s.heldCount+1, s.heldBytes+st.size()
	}
	s.held.Set(next)
	s.heldByNamespace.add(key.Namespace, steps, 1)
	end := next.firstEnd()
	s.holdEnds.Set(end)
	s.judge.SoonestDeadline = min(s.judge.SoonestDeadline, end.at)
}

// minHeldStepBytes is the least that a held step counts towards its namespace's share of the shard's capacity for held steps. Their number
// is limited as well as their bytes, so a tiny step uses up as much of that capacity as one of this size.
const minHeldStepBytes = MaxHeldBytes / MaxHeld

// heldBytesByNamespace has the bytes that the held steps of each namespace take, with their data. It keeps the outboxes of one namespace
// from using up the shard's capacity for held steps.
type heldBytesByNamespace map[string]int

// add adds the sizes of held steps to the total of their namespace if sign is 1, and subtracts them if it is -1.
func (r heldBytesByNamespace) add(namespace string, steps []heldStep, sign int) {
	for _, st := range steps {
		r[namespace] += sign * max(st.size()+len(st.cmd.GetData()), minHeldStepBytes)
	}
	if r[namespace] == 0 {
		delete(r, namespace)
	}
}

// holdStep holds a step whose causes or instance have not arrived, and returns the response. It refuses the step if the identifier or the
// shard holds too many. It keeps the command c, so the caller must not reuse it. rec may be nil.
func (s *Shard) holdStep(rec *judge.InstanceRecord, key machine.Key, c *statev1.Step) machine.Result {
	old := s.heldStepsOf(key)
	st := heldStep{cmd: c, arrived: s.machine.Now, until: s.machine.Now + int64(s.causeTimeout(rec))}
	if st.awaitsSource() {
		st.until = s.machine.Now + int64(minSourceHold)
	}
	full := len(old.all()) >= MaxHeldOfOne
	switch {
	case full && !old.steps[0].isAccessibleTo(rec, c.GetSpecs()):
		return machine.Refuse(typesv1.Reason_REASON_HELD_LIMIT,
			"%d steps of %q already wait for requests that they follow from: begin the instance, or wait until the first step is no longer held",
			len(old.steps), key.ID)
	case full:
		return machine.Refuse(typesv1.Reason_REASON_HELD_LIMIT,
			"%d steps of %q already wait for requests that they follow from, the first for %q: send that request, or wait until the first step is no longer held",
			len(old.steps), key.ID, old.steps[0].cmd.GetAfter()[0])
	case s.heldCount >= MaxHeld || s.heldBytes+st.size() > MaxHeldBytes:
		return machine.Refuse(typesv1.Reason_REASON_HELD_LIMIT,
			"the shard holds %d steps that wait for requests that they follow from, and has no room for more: use spex instance list --stuck to find the program whose steps are missing",
			s.heldCount)
	}
	var steps []heldStep
	if old != nil {
		steps = slices.Clone(old.steps)
	}
	if s.outcomes.active() {
		st.principal = strings.Clone(s.outcomes.current.principal)
	}
	s.setHeld(key, append(steps, st))
	s.outcomes.current.dropped = ledger.Held
	if rec != nil && rec.Live != nil && len(rec.Lost) > 0 {
		rec.ForgetLost(c.GetRequestId())
		s.storeRecord(rec)
	}
	s.missingSteps().recordAwaitedCauses(rec, "")
	res := s.heldResponse(rec, key, st)
	s.judge.ActivityOf(res.Spec).Held++
	// The new step may wait for an earlier held step whose sender does not know what came before it. That held step may in turn have waited
	// for the new step to arrive. Then both can be released now.
	took := s.releaseHeld(key, "")
	if _, waits := s.heldStepsOf(key).find(c.GetRequestId()); len(took) > 0 || !waits && c.GetObservation() != nil && s.loadRecord(key) != nil {
		rec = s.loadRecord(key)
		if e, found := rec.Window.Find(c.GetRequestId()); found {
			res = s.rebuildResponse(rec, e, model.Transition{Action: c.GetAction(), To: c.GetToState()})
			res.Duplicate = false
			took = slices.DeleteFunc(took, func(ref machine.StepRef) bool { return ref == res.Ref })
		}
		res.setReleased(took)
	}
	return machine.Result{Value: res}
}

// causeTimeout returns how long a held step waits for its causes: the time that the specification of the instance in rec sets, or the
// default if there is no instance or no such setting.
func (s *Shard) causeTimeout(rec *judge.InstanceRecord) time.Duration {
	if rec != nil && rec.Live != nil {
		if n := judge.DurationNanos(s.judge.Spec(rec.Live.Spec).Definition.GetCauseTimeout()); n > 0 {
			return time.Duration(n)
		}
	}
	return spec.DefaultCauseTimeout
}

// respondToHeldRetry responds to a request that has the same id as a held step. A retry learns that the step is still held, and a different
// request with that id is refused. done is false if no held step has the id.
func (s *Shard) respondToHeldRetry(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, body requests.Body) (res machine.Result, done bool) {
	st, waits := s.heldStepsOf(key).find(c.GetRequestId())
	switch {
	case !waits:
		return machine.Result{}, false
	case !body.Is(s.stepBody(st.cmd).Hash):
		return refuseReusedID(c.GetRequestId()), true
	}
	first := s.heldResponse(rec, key, st)
	first.Duplicate = true
	return machine.Result{Value: first}, true
}

// heldResponse returns the response for a step that is held. Its verdict is pending, and it has no sequence number. rec may be nil.
func (s *Shard) heldResponse(rec *judge.InstanceRecord, key machine.Key, st heldStep) *StepResult {
	res := &StepResult{
		Ref: machine.StepRef{Key: key}, Action: st.cmd.GetAction(), State: st.cmd.GetToState(),
		Outcome: judge.Outcome{Conformance: conformance.Pending}, Verdict: typesv1.Verdict_VERDICT_PENDING, Held: s.heldView(rec, st), Index: s.machine.Index,
	}
	if rec != nil && rec.Live != nil {
		res.Ref.Incarnation, res.Spec, res.OffModel = rec.Live.Incarnation, rec.Live.Spec, rec.Live.OffModel
	}
	return res
}

// causeStatus says which of the causes of a step have arrived. The causes are the requests that the step names as having come before it.
type causeStatus struct {
	// missing has the request ids of the causes that have not arrived. spec.Initialisation stands for the beginning of the instance.
	missing []string
	// arrived has the sequence numbers of the causes that have arrived. latest is the sequence number of the cause that happened last, or
	// 0 if none is known.
	arrived []uint64
	latest  uint64
	// gone is the request id of a cause that belongs to an instance which no longer exists, and is empty if there is none.
	gone string
}

// causesOf finds out which requests a new step has to wait for, and which have arrived. These are the causes that it names, and more if it
// names the beginning of its instance (spec.Initialisation), which says that its sender does not know what came before. Such a step waits
// for the instance, and also for the requests that other held steps wait for, since these may belong before it. rec may be nil.
func (s *Shard) causesOf(rec *judge.InstanceRecord, c *statev1.Step) causeStatus {
	found := s.findCauses(rec, c)
	if followsUnknownSteps(c) && rec != nil && rec.Live != nil {
		found.missing = append(found.missing, judge.WithoutID(s.missingCauses(rec), c.GetRequestId())...)
		if s.lacksBeginning(rec, c) {
			found.missing = append(found.missing, spec.Initialisation)
		}
	}
	return found
}

// findCauses looks up the causes that a step names in the request window of its identifier. A cause so old that the shard may have
// forgotten it counts as arrived, or as belonging to an ended instance if the identifier has no live one. rec may be nil.
func (s *Shard) findCauses(rec *judge.InstanceRecord, step *statev1.Step) (c causeStatus) {
	key := machine.KeyOf(step.GetKey())
	for _, id := range step.GetAfter() {
		w, live := &requests.Window{}, (*judge.Instance)(nil)
		if rec != nil {
			w, live = &rec.Window, rec.Live
		}
		if id == spec.Initialisation && live != nil {
			continue
		}
		e, found := w.Find(id)
		switch {
		case id == spec.Initialisation:
			c.missing = append(c.missing, id)
		case found && live != nil && e.Incarnation == live.Incarnation && wasInOtherState(live, e):
		case found && live != nil && e.Incarnation == live.Incarnation && e.Kind != requests.Delete:
			c.arrived, c.latest = append(c.arrived, e.Seq), max(c.latest, e.Seq)
		case live != nil && live.InitRequest == id:
			c.arrived, c.latest = append(c.arrived, 1), max(c.latest, 1)
		case found && e.Effect == judge.EffectSkipped: // the cause has arrived, and belongs to no instance
		case found, live == nil && s.mayHaveForgottenID(key, rec, id):
			c.gone = id
		case !s.mayHaveForgottenID(key, rec, id):
			c.missing = append(c.missing, id)
		}
	}
	if len(c.arrived) > 1 {
		c.latest = cmp.Or(rec.Live.History.LatestOf(c.arrived), c.latest)
	}
	return c
}

// missingCauses lists the request ids that the held steps of an identifier name as causes, and that the shard has not seen at all: they are
// neither applied nor held themselves.
func (s *Shard) missingCauses(rec *judge.InstanceRecord) (missing []string) {
	h := s.heldStepsOf(rec.Key)
	if h == nil {
		return nil
	}
	for _, st := range h.steps {
		for _, id := range s.findCauses(rec, st.cmd).missing {
			if _, held := h.find(id); !held && !slices.Contains(missing, id) {
				missing = append(missing, id)
			}
		}
	}
	return missing
}

// followsUnknownSteps reports whether the sender of a step does not know which steps came before it. Such a step names the beginning of its
// instance (spec.Initialisation) as a cause.
func followsUnknownSteps(c *statev1.Step) bool {
	return slices.Contains(c.GetAfter(), spec.Initialisation)
}

// wasInOtherState reports whether e is a remembered observation that stored no step, and that found its instance in another state than the
// last step to have arrived by then (e.Seq) leads to. If a later step names e as its cause, that last step stands in for e, unless the
// states differ in this way.
func wasInOtherState(in *judge.Instance, e requests.Request) bool {
	return e.Kind == requests.Observe && in.History.Has(e.Seq) && in.History.At(e.Seq).T.To != e.From
}

// releaseHeld judges and stores the held steps that waited only for the request with this id, then the steps that waited for those, and so
// on. When no such step is left, it also releases the steps whose senders do not know what came before them, if no held step waits for a
// request that has not arrived. It returns the steps that got a sequence number.
func (s *Shard) releaseHeld(key machine.Key, id string) (took []machine.StepRef) {
	if s.held.Len() == 0 {
		return nil
	}
	for ids := []string{id}; len(ids) > 0; ids = ids[1:] {
		ready := s.removeHeld(key, func(rec *judge.InstanceRecord, st heldStep) bool {
			return !followsUnknownSteps(st.cmd) && slices.Contains(st.cmd.GetAfter(), ids[0]) && len(s.findCauses(rec, st.cmd).missing) == 0
		})
		if len(ready) == 0 && len(ids) == 1 {
			ready = s.removeHeldAfterUnknownSteps(key)
		}
		for _, st := range ready {
			if refs, ok := s.takeHeld(key, st); ok {
				took = append(took, refs...)
				ids = append(ids, st.cmd.GetRequestId())
			}
		}
	}
	return took
}

// removeHeld removes the held steps of an identifier for which ready returns true, and returns them. The caller must judge and store them,
// or report them as lost.
func (s *Shard) removeHeld(key machine.Key, ready func(*judge.InstanceRecord, heldStep) bool) (found []heldStep) {
	h := s.heldStepsOf(key)
	if h == nil {
		return nil
	}
	rec := s.loadRecord(key)
	var rest []heldStep
	for _, st := range h.steps {
		if ready(rec, st) {
			found = append(found, st)
		} else {
			rest = append(rest, st)
		}
	}
	if len(found) > 0 {
		s.setHeld(key, rest)
	}
	return found
}

// removeHeldAfterUnknownSteps removes and returns the first held step whose sender does not know what came before, and that has nothing
// left to wait for: its instance has begun, and no held step has a missing cause. It returns at most one step.
func (s *Shard) removeHeldAfterUnknownSteps(key machine.Key) []heldStep {
	rec := s.loadRecord(key)
	if rec == nil || rec.Live == nil || !slices.ContainsFunc(s.heldStepsOf(key).all(), func(st heldStep) bool { return followsUnknownSteps(st.cmd) }) {
		return nil
	}
	missing, done := s.missingCauses(rec), false
	return s.removeHeld(key, func(rec *judge.InstanceRecord, st heldStep) bool {
		first := !done && followsUnknownSteps(st.cmd) && len(judge.WithoutID(missing, st.cmd.GetRequestId())) == 0 &&
			len(s.findCauses(rec, st.cmd).missing) == 0
		first = first && !s.lacksBeginning(rec, st.cmd) && !s.sourceWaits().isDeletion(st.cmd)
		done = done || first
		return first
	})
}

// takeHeld judges and stores a step that was just removed from the held ones, and records its absent causes as missing steps. took has the
// stored step, and is empty for an observation that turns out to be no step. ok is false if the step cannot be applied. takeHeld then
// reports it as lost, with the reason, or only counts it if Spex itself may have lost the beginning of its instance.
func (s *Shard) takeHeld(key machine.Key, st heldStep) (took []machine.StepRef, ok bool) {
	releasing := s.outcomes.current
	defer func() { s.outcomes.current = releasing }()
	// The result of the request that releases this step has yet to be counted, even if no caller reads it. The held step's result must not
	// reuse its memory.
	s.results.keepLast(s.judge.ResultsUnread)
	s.outcomes.current = callerAndDropReason{principal: st.principal}
	rec := s.loadRecord(key)
	causes := s.findCauses(rec, st.cmd)
	live := rec != nil && rec.Live != nil
	reason, o := typesv1.LossReason_LOSS_REASON_STATE_NEEDED, st.cmd.GetObservation()
	switch incarnation := st.cmd.GetIncarnation(); {
	case causes.gone != "", incarnation != 0 && (!live || incarnation != rec.Live.Incarnation):
		reason = typesv1.LossReason_LOSS_REASON_INSTANCE_GONE
	case !live && o.GetMode() == statev1.Observation_MODE_UNSPECIFIED:
		reason = typesv1.LossReason_LOSS_REASON_NO_INSTANCE
	case live && refuseOutsideScope(rec, st.cmd.GetSpecs()) != nil:
		reason = typesv1.LossReason_LOSS_REASON_PERMISSION_DENIED
	case live && o.GetSpec() != "" && o.GetSpec() != rec.Spec.Name:
		reason = typesv1.LossReason_LOSS_REASON_INSTANCE_GONE
	default:
		s.missingSteps().recordCauses(rec, st, causes.missing)
		take := s.takeStep
		if o != nil {
			take = s.observe
		}
		res := take(key, rec, st.cmd, newStepRequest(st.cmd, s.stepBody(st.cmd), causes, st.arrived))
		if res.Err == nil {
			s.outcomes.countStep(st.cmd, res)
			s.missingSteps().rememberRound(st.cmd, res)
			s.renewPosition(key, st)
		}
		switch stored, _ := res.Value.(*StepResult); {
		case stored != nil && stored.Effect >= typesv1.Effect_EFFECT_UNCHANGED:
			return nil, true
		case stored != nil:
			return []machine.StepRef{stored.Ref}, true
		case res.Err.Reason == typesv1.Reason_REASON_MODEL_LIMIT:
			reason = typesv1.LossReason_LOSS_REASON_MODEL_LIMIT
		case !live:
			reason = typesv1.LossReason_LOSS_REASON_NO_INSTANCE
		}
	}
	recorder := s.missingSteps()
	if recorder.mayHaveLostBeginning(rec, st) {
		s.outcomes.count(st.cmd, ledger.BeginningLost)
	} else {
		s.reportLostStep(rec, key, st, reason)
		s.outcomes.count(st.cmd, s.outcomeOfLost(reason))
	}
	if reason != typesv1.LossReason_LOSS_REASON_INSTANCE_GONE {
		recorder.recordStep(st.cmd, missingstep.Lost, st.arrived)
	}
	return nil, false
}

// lostOutcomes says for each reason how a held step counts that cannot be applied: like the refusal that it would have got without the
// hold, unless its instance has never begun.
var lostOutcomes = map[typesv1.LossReason]ledger.Outcome{
	typesv1.LossReason_LOSS_REASON_NO_INSTANCE:       ledger.BeginningLost,
	typesv1.LossReason_LOSS_REASON_INSTANCE_GONE:     ledger.Refused(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND),
	typesv1.LossReason_LOSS_REASON_STATE_NEEDED:      ledger.Refused(typesv1.Reason_REASON_INVALID_ARGUMENT),
	typesv1.LossReason_LOSS_REASON_PERMISSION_DENIED: ledger.Refused(typesv1.Reason_REASON_PERMISSION_DENIED),
	typesv1.LossReason_LOSS_REASON_MODEL_LIMIT:       ledger.Refused(typesv1.Reason_REASON_MODEL_LIMIT),
}

func (s *Shard) outcomeOfLost(reason typesv1.LossReason) ledger.Outcome {
	if s.machine.Level < feature.LostIsUnchecked {
		return ledger.LostStep
	}
	return lostOutcomes[reason]
}

// EndHoldResult is the result of the command EndHold, which releases those held steps of an identifier whose time to wait is up.
type EndHoldResult struct {
	// Took has the held steps that were judged and stored, and so got a sequence number.
	Took []machine.StepRef
	// Lost counts the held steps that could not be applied, and were reported as lost.
	Lost int
	// Stepless counts the held observations that turned out to be no step, such as those that were skipped.
	Stepless int
}

// applyEndHold handles the held steps of an identifier whose time to wait is up by the time of the log entry. Each gets a sequence number
// or is reported as lost. A step that got a number releases the steps that waited only for it. The held causes of a step come before it,
// even if their own holds have not ended.
func (s *Shard) applyEndHold(c *statev1.EndHold) machine.Result {
	key, res := machine.KeyOf(c.GetKey()), &EndHoldResult{}
	res.Took = s.earlyOutboxRows().adoptByFirst(key)
	for {
		h := s.heldStepsOf(key)
		if h == nil {
			return machine.Result{Value: res}
		}
		i := slices.IndexFunc(h.steps, func(st heldStep) bool { return st.until < s.machine.Now })
		if i < 0 {
			return machine.Result{Value: res}
		}
		if s.machine.Level >= feature.Lookup {
			i = h.firstCause(i)
		}
		st := h.steps[i]
		s.setHeld(key, slices.Delete(slices.Clone(h.steps), i, i+1))
		took, ok := s.takeHeld(key, st)
		if !ok {
			res.Lost++
			continue
		}
		if len(took) == 0 {
			res.Stepless++
		}
		res.Took = slices.Concat(res.Took, took, s.releaseHeld(key, st.cmd.GetRequestId()))
	}
}

// adjustHoldsAtBeginning updates the held steps of an identifier when its instance begins. They were held for the default time, since no
// specification was known. It gives them the time that the instance's specification sets, and reports those for other specifications as
// lost.
func (s *Shard) adjustHoldsAtBeginning(rec *judge.InstanceRecord) {
	h := s.heldStepsOf(rec.Key)
	if h == nil {
		return
	}
	timeout := int64(s.causeTimeout(rec))
	steps := slices.Clone(h.steps)
	for i := range steps {
		if !s.sourceWaits().endsWithSources(steps[i].cmd) {
			steps[i].until = steps[i].arrived + timeout
		}
	}
	s.setHeld(rec.Key, steps)
	if s.machine.Level >= feature.HeldApart {
		s.loseForeignHeldSteps(rec.Key, rec.Spec.Name)
	}
}

// loseForeignHeldSteps is called when an instance of the specification spec has begun. It removes the identifier's held steps that cannot
// be meant for that specification, and reports them as lost. If they stayed held, they would delay the instance's own steps, keep it
// pending, and be shown to its readers.
func (s *Shard) loseForeignHeldSteps(key machine.Key, spec string) {
	foreign := func(_ *judge.InstanceRecord, st heldStep) bool { return !scopeOf(st.cmd).Has(spec) }
	for _, st := range s.removeHeld(key, foreign) {
		s.takeHeld(key, st) // takeHeld finds out why the step is lost, and reports it
	}
}

// hasSpareHolds reports whether the shard can hold a step that names no cause, and only waits for its instance to begin. The held steps
// must fill less than half of the identifier's and the shard's limits; the other half is for steps with causes. If not, the step goes on
// without a hold, and is not refused: a source that waited for capacity would keep its own watermark from moving, and so these holds from
// ending.
func (s *Shard) hasSpareHolds(key machine.Key) bool {
	return len(s.heldStepsOf(key).all()) < MaxHeldOfOne/2 && s.heldCount < MaxHeld/2 && s.heldBytes < MaxHeldBytes/2
}

// reportLostStep counts and reports a held step that cannot be applied. Its sender was told that it is stored, so the identifier's record
// keeps it as a lost step: with its instance, or else like a tombstone, until request ids of that age expire or an instance begins. rec may
// be nil.
func (s *Shard) reportLostStep(rec *judge.InstanceRecord, key machine.Key, st heldStep, reason typesv1.LossReason) {
	sc := scopeOf(st.cmd)
	byScope := len(sc) > 0 && (rec == nil || !sc.Has(rec.Spec.Name))
	if byScope && s.machine.Level >= feature.HeldApart {
		s.reportLostStepByScope(rec, key, st, reason)
		return
	}
	specKey := machine.SpecKey{Namespace: key.Namespace}
	if rec != nil && (rec.Spec.Name != "" || s.machine.Level < feature.Lookup) {
		specKey = rec.Spec
	}
	s.judge.ActivityOf(specKey).Lost++
	t := &typesv1.Transition{Action: st.cmd.GetAction(), To: st.cmd.GetToState()}
	report := &statev1.ReportRecord{
		Kind:       typesv1.ReportKind_REPORT_KIND_LOST_STEP,
		Spec:       specKey.Proto(),
		Step:       machine.StepRef{Key: key}.Proto(),
		State:      t.To,
		Transition: t,
	}
	if st.until < s.machine.Now || s.machine.Level < feature.Lookup {
		report.Deadline = st.until
	}
	if s.machine.Level >= feature.Lookup {
		if rec != nil && rec.Live != nil {
			t.From, report.State, report.Step = rec.Live.State, rec.Live.State, rec.Live.Ref(key).Proto()
		}
		report.EventTime, report.Data = st.cmd.GetEventTime(), st.cmd.GetData()
		report.Lost = &statev1.LostStepRecord{
			RequestId:  st.cmd.GetRequestId(),
			Transition: t,
			Time:       st.arrived,
			EventTime:  report.EventTime,
			LostTime:   s.machine.Now,
			Reason:     reason,
		}
		s.keepLostStep(rec, key, report.Lost)
	}
	s.publishLost(rec.Instance(), report, st)
}

// reportLostStepByScope reports a held step that cannot be applied, and whose identifier has no specification, or one for which the step
// cannot be meant. It is reported under the specifications for which it can be meant (scopeOf), and these reports say nothing about the
// instance. rec may be nil.
func (s *Shard) reportLostStepByScope(rec *judge.InstanceRecord, key machine.Key, st heldStep, reason typesv1.LossReason) {
	sc := machine.SpecScope(slices.Compact(slices.Sorted(slices.Values(scopeOf(st.cmd))))) // a sender's access rights may name one twice
	t := &typesv1.Transition{Action: st.cmd.GetAction(), To: st.cmd.GetToState()}
	lost := func() *statev1.LostStepRecord {
		return &statev1.LostStepRecord{
			RequestId:  st.cmd.GetRequestId(),
			Transition: t,
			Time:       st.arrived,
			EventTime:  st.cmd.GetEventTime(),
			LostTime:   s.machine.Now,
			Reason:     reason,
		}
	}
	if rec == nil || rec.Spec.Name == "" {
		kept := lost()
		kept.Specs = sc
		s.keepLostStep(rec, key, kept)
	}
	for _, name := range s.likelySpecs(key.Namespace, sc, t.Action) {
		specKey := machine.SpecKey{Namespace: key.Namespace, Name: name}
		s.judge.ActivityOf(specKey).Lost++
		report := &statev1.ReportRecord{
			Kind: typesv1.ReportKind_REPORT_KIND_LOST_STEP, Spec: specKey.Proto(), Step: machine.StepRef{Key: key}.Proto(),
			State: t.To, Transition: t, EventTime: st.cmd.GetEventTime(), Lost: lost(),
		}
		if st.until < s.machine.Now {
			report.Deadline = st.until
		}
		if len(sc) == 1 { // with several possible specifications, the report could show the step's data to readers of the wrong one
			report.Data = st.cmd.GetData()
		}
		if s.hasVersionOf(specKey) || s.machine.Level >= feature.LostIsUnchecked {
			s.publishLost(nil, report, st)
			continue
		}
		s.judge.Reports.Add(report, s.machine.Now)
		s.judge.Ledger.TakeUnknown(report)
	}
}

// likelySpecs returns those of the specifications in sc for which a step with this action was probably meant. It leaves out those that are
// known to lack the action, unless none would remain.
func (s *Shard) likelySpecs(namespace string, sc machine.SpecScope, action string) machine.SpecScope {
	if len(sc) == 1 {
		return sc
	}
	hasAction := map[string]bool{}
	for key, version := range s.judge.Specs {
		if key.Namespace == namespace && version.Definition != nil && sc.Has(key.Name) {
			hasAction[key.Name] = hasAction[key.Name] || version.Table().HasAction(action)
		}
	}
	var likely machine.SpecScope
	for _, name := range sc {
		if has, known := hasAction[name]; has || !known {
			likely = append(likely, name)
		}
	}
	if len(likely) == 0 {
		return sc
	}
	return likely
}

// maxLostSteps is the most held steps that the record of an identifier remembers as lost, which means that they could not be applied. The
// oldest go first.
const maxLostSteps = MaxHeldOfOne

// keepLostStep remembers a held step that could not be applied in the record of its identifier, in place of any with the same request id,
// and stores the record. If rec is nil, it makes a tombstone for the purpose.
func (s *Shard) keepLostStep(rec *judge.InstanceRecord, key machine.Key, lost *statev1.LostStepRecord) {
	next := &judge.InstanceRecord{Key: key}
	if rec != nil {
		next = rec
	}
	next.ForgetLost(lost.GetRequestId())
	next.Lost = append(slices.Clip(next.Lost[max(0, len(next.Lost)+1-maxLostSteps):]), lost)
	if next.Live == nil {
		next.DeletedAt = s.machine.Now
	}
	s.storeRecord(next)
}

// publishLost adds r, the report that the held step st is lost, to the shard's feed. Below feature.LostIsUnchecked, it also counts the step
// as a deviation. The instance in is nil if the step has none.
func (s *Shard) publishLost(in *judge.Instance, r *statev1.ReportRecord, st heldStep) {
	if s.machine.Level >= feature.LostIsUnchecked {
		s.judge.Reports.Add(r, s.machine.Now)
		return
	}
	s.judge.Report(r)
	c := &s.judge.Impact
	key, _ := ledger.KeyOf(r)
	if c.Active() && key.Spec != "" {
		c.Count(in, impact.Finding{Key: c.KeyOf(key), Release: judge.PayloadOf(st.cmd).Stamp.Release(), Happened: ledger.Happened(r), Stored: r.Time})
	}
}
