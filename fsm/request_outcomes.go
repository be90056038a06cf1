package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// requestOutcomeCounter counts what became of each step and each beginning that a shard receives: judged, ignored on purpose, or not
// checked for some reason. The counts lie in the ledger, which has the shard's counters by specification and reporter. The counter itself
// keeps nothing between log entries.
//
// Each request gets one outcome, so that no step is lost silently. The counter goes by the result of the request. If new code drops a step
// in a way that the counter does not know, the step counts as ledger.Unaccounted, which shows the bug.
//
// For example, pay counts as ledger.Judged, and its retry as ledger.Repeated. A ship that is held counts only when its hold ends. A refused
// step counts as not checked, and that count is withdrawn if the step is sent again and judged.
type requestOutcomeCounter struct {
	shard *Shard
	// current has the caller of the request that is being applied, and why its step was not checked, if so.
	current callerAndDropReason
	// sums counts the judged and the ignored requests of the current log entry. They go into the ledger together (flush), which is cheaper
	// than one by one.
	sums []requestOutcomeCount
}

// callerAndDropReason has what the shard needs to count the outcome of the request that is being applied, and cannot see in its result.
type callerAndDropReason struct {
	// principal is the name of the authenticated caller.
	principal string
	// dropped is the outcome that says why the request's step was not checked, wholly or in part. It is ledger.Unaccounted, the zero value,
	// if no code has given a reason. It is ledger.Held for a held step, which is counted only when its wait ends.
	dropped ledger.Outcome
	// detail says more about that reason in a sentence, or is empty.
	detail string
}

// active reports whether the shard counts what became of each request. It does from feature.Accounts on, except in a dry run, where nobody
// reads the counts.
func (oc *requestOutcomeCounter) active() bool {
	return oc.shard.machine.Level >= feature.Accounts && !oc.shard.judge.KeepsArrivalOrder
}

// countCommand counts the outcome of a command that was just applied with the result res, if it is a step or begins an instance.
func (oc *requestOutcomeCounter) countCommand(cmd *statev1.Command, res machine.Result) {
	if !oc.active() || res.Err != nil && mustBeRetried(res.Err.Reason) {
		return
	}
	switch kind := cmd.GetKind().(type) {
	case *statev1.Command_Step:
		oc.countStep(kind.Step, res)
	case *statev1.Command_RefuseStep:
		if kind.RefuseStep.GetMissing() == "" {
			oc.countStep(kind.RefuseStep.GetStep(), res)
		}
	case *statev1.Command_InitInstance:
		oc.countBeginning(kind.InitInstance, res)
	}
}

// mustBeRetried reports whether an error with this reason tells its caller to send the same request again. Only the outcome of that retry
// is counted.
func mustBeRetried(why typesv1.Reason) bool {
	switch why {
	case typesv1.Reason_REASON_UNAVAILABLE, typesv1.Reason_REASON_WRONG_TARGET, typesv1.Reason_REASON_MEMORY, typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED:
		return true
	}
	return false
}

// countBeginning counts the outcome of a command that begins an instance. If the instance exists already with the same specification, the
// command counts as ignored on purpose, and not as refused.
func (oc *requestOutcomeCounter) countBeginning(c *statev1.InitInstance, res machine.Result) {
	step := &statev1.Step{Key: c.GetKey(), Action: spec.Initialisation, EventTime: c.GetEventTime(), Specs: []string{c.GetSpec()}}
	outcome := oc.outcomeOf(step, res)
	inUse := outcome == ledger.Refused(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_ALREADY_IN_USE)
	if inUse && oc.shard.loadRecord(machine.KeyOf(c.GetKey())).Spec.Name == c.GetSpec() {
		outcome = ledger.AlreadyBegun
	}
	oc.count(step, outcome)
}

// countStep counts the outcome of a step with the result res, and tells the sender if that is unchecked. It leaves out what spex ingest
// counts itself: its refused steps, and the source records that it could not map.
func (oc *requestOutcomeCounter) countStep(c *statev1.Step, res machine.Result) {
	if res.Err != nil && c.GetObservation().GetReading() != nil { // only spex ingest knows which of its refusals are final
		return
	}
	if isSkipped(c) { // spex ingest itself counts a source record that it could not map
		return
	}
	outcome := oc.outcomeOf(c, res)
	if answer, _ := res.Value.(*StepResult); answer != nil && outcome.IsUnchecked() {
		answer.Doubt = cmp.Or(answer.Doubt, uncheckedTexts[outcome])
	}
	oc.count(c, outcome)
}

// outcomeOf returns what became of the request that is being applied, by its result. It returns ledger.Unaccounted if nothing tells.
func (oc *requestOutcomeCounter) outcomeOf(c *statev1.Step, res machine.Result) ledger.Outcome {
	answer, _ := res.Value.(*StepResult)
	switch {
	case res.Err != nil:
		return ledger.Refused(res.Err.Reason)
	case oc.current.dropped != ledger.Unaccounted || answer == nil:
		return oc.current.dropped
	case answer.Duplicate:
		return ledger.Repeated
	}
	o := c.GetObservation()
	switch answer.Effect {
	case typesv1.Effect_EFFECT_UNSPECIFIED, typesv1.Effect_EFFECT_BEGAN, typesv1.Effect_EFFECT_ADOPTED, typesv1.Effect_EFFECT_RESYNCED:
		lacksOldRow := o.GetReading().GetExisted() && o.GetReading().GetEarlierState() == "" && c.GetAction() == ""
		if lacksOldRow && answer.Effect == typesv1.Effect_EFFECT_ADOPTED && answer.Ref.Seq == 1 {
			return ledger.NoEarlierState
		}
		if answer.Ref.Seq != 0 {
			return ledger.Judged
		}
	case typesv1.Effect_EFFECT_UNCHANGED:
		return ledger.Unchanged
	case typesv1.Effect_EFFECT_ALREADY_READ:
		return ledger.Repeated
	case typesv1.Effect_EFFECT_FORGOTTEN:
		return ledger.Deleted
	case typesv1.Effect_EFFECT_SKIPPED:
		if mayBegin(o) {
			return ledger.NeverBegun
		}
		return ledger.SkipUnknown
	}
	return ledger.Unaccounted
}

// count adds a request with its outcome to the ledger, for each specification that it may be meant for. A step that was not taken, but may
// be sent again, is remembered by a hash. So it counts as not checked only once, and that count is withdrawn if it is judged later.
func (oc *requestOutcomeCounter) count(c *statev1.Step, outcome ledger.Outcome) {
	if !oc.active() || outcome == ledger.Held {
		return
	}
	s, key := oc.shard, machine.KeyOf(c.GetKey())
	rec, from := s.loadRecord(key), senderOf(c, oc.current.principal)
	if s.judge.Ledger.AwaitsAny() {
		switch hash := eventHash(c); {
		case outcome == ledger.Judged || outcome == ledger.Unchanged:
			s.judge.Ledger.CameAgain(hash, key.ID)
		case mayComeAgain(outcome) && s.judge.Ledger.Awaits(hash):
			outcome = ledger.Repeated
		}
	}
	recordHash, byPosition := oc.positionHash(c, outcome)
	if byPosition && s.judge.Ledger.Awaits(recordHash) {
		outcome, byPosition = ledger.Repeated, false
	}
	if !outcome.IsUnchecked() && belongsTo(rec, c) {
		oc.addToSum(requestOutcomeKey{key.Namespace, rec.Spec.Name, from, outcome})
		return
	}
	example := oc.exampleOf(rec, c, outcome)
	for _, name := range oc.specsOf(rec, c) {
		k := ledger.OutcomeKey(key.Namespace, name, from.reporter(), outcome)
		if !belongsTo(rec, c) && !s.hasVersionOf(machine.SpecKey{Namespace: key.Namespace, Name: name}) {
			k = s.judge.Ledger.Bounded(k, func() bool { return len(s.versionsOf(key.Namespace, "")) > 0 })
		}
		switch {
		case byPosition:
			s.judge.Ledger.Await(k, ledger.Awaited{Hash: recordHash, At: s.machine.Now}, example)
		case mayComeAgain(outcome):
			s.judge.Ledger.Await(k, ledger.Awaited{Hash: eventHash(c), At: s.machine.Now}, example)
		default:
			s.judge.Ledger.Count(k, 1, s.machine.Now, example)
		}
		if oc.current.detail != "" {
			s.judge.Ledger.Describe(k, oc.current.detail)
		}
	}
}

// countRemoved counts the outcome of a held step that is removed before its wait ends, as when its instance is erased.
func (oc *requestOutcomeCounter) countRemoved(st heldStep, outcome ledger.Outcome) {
	if oc.shard.machine.Level < feature.HeldCounted {
		return
	}
	removing := oc.current
	oc.current = callerAndDropReason{principal: st.principal}
	oc.count(st.cmd, outcome)
	oc.current = removing
}

// mayComeAgain reports whether a step that was not checked, with the outcome o, can still be judged if its reporter sends it again.
func mayComeAgain(o ledger.Outcome) bool {
	return o.IsRefusal() || o == ledger.NeverBegun || o == ledger.BeginningLost
}

// eventHash returns a hash of the event that a step tells of. It leaves out what a reporter may change to have a refused step taken, such
// as the request id.
func eventHash(c *statev1.Step) uint64 {
	what := cmp.Or(c.GetAction(), c.GetToState())
	return requests.HashOf(requests.Step, c.GetKey().GetNamespace(), c.GetKey().GetId(), what, c.GetData(), strconv.FormatInt(c.GetEventTime(), 36))
}

// positionHash returns a hash of the position of a source record that was dropped because it may belong to an erased instance (the outcome
// ledger.MaybeErased). By this hash the record counts once, however often it is read. Of the identifier, the hash has only what an erasure
// leaves: the group into which it is hashed. So ok is false for a local position, which other instances may have too. It is also false for
// any other outcome.
func (oc *requestOutcomeCounter) positionHash(c *statev1.Step, outcome ledger.Outcome) (hash uint64, ok bool) {
	o := c.GetObservation()
	at := o.GetPosition()
	if outcome != ledger.MaybeErased || !at.GetGlobal() || oc.shard.machine.Level < feature.ErasedOnce {
		return 0, false
	}
	key := machine.KeyOf(c.GetKey())
	position := fmt.Sprintf("%s %d %d %d %d", at.GetSource(), at.GetMajor(), at.GetMinor(), groupOf(key), c.GetEventTime())
	return requests.HashOf(requests.Step, key.Namespace, "", o.GetSpec(), "", position), true
}

// belongsTo reports whether the step c may be meant for the specification that its identifier has in rec: the step names that
// specification, or names none and its sender may write it. rec may be nil.
func belongsTo(rec *judge.InstanceRecord, c *statev1.Step) bool {
	return rec != nil && rec.Spec.Name != "" && scopeOf(c).Has(rec.Spec.Name)
}

// drillSpec is the specification of drills, the tests that package drill runs against a live cluster. Their identifiers begin with this
// name. A drill has steps refused on purpose, which must not count for other specifications.
const drillSpec = "spex-drill"

// specsOf returns the names of the specifications under which the ledger counts the outcome of a step. The empty name stands for any. rec
// may be nil.
func (oc *requestOutcomeCounter) specsOf(rec *judge.InstanceRecord, c *statev1.Step) []string {
	switch sc := scopeOf(c); {
	case belongsTo(rec, c):
		return []string{rec.Spec.Name}
	case len(sc) == 0 && oc.shard.machine.Level >= feature.DrillRefusals && strings.HasPrefix(c.GetKey().GetId(), drillSpec+"-"):
		return []string{drillSpec}
	case len(sc) == 0:
		return []string{""}
	default:
		distinct := slices.Clone(sc)
		slices.Sort(distinct)
		return oc.shard.likelySpecs(c.GetKey().GetNamespace(), slices.Compact(distinct), c.GetAction())
	}
}

// exampleOf returns a report that names the instance of a step that was not checked. The ledger keeps it as an example beside the count of
// that outcome. It returns nil for any other outcome, and if the instance may have been erased. rec may be nil.
func (oc *requestOutcomeCounter) exampleOf(rec *judge.InstanceRecord, c *statev1.Step, outcome ledger.Outcome) *statev1.ReportRecord {
	mayBeErased := outcome == ledger.MaybeErased || mayComeAgain(outcome) && rec == nil && len(oc.shard.erasedInitRequests.batches) > 0
	if !outcome.IsUnchecked() || mayBeErased {
		return nil
	}
	ref := machine.StepRef{Key: machine.Key{Namespace: strings.Clone(c.GetKey().GetNamespace()), ID: strings.Clone(c.GetKey().GetId())}}
	if rec != nil {
		ref.Incarnation = rec.Incarnation
	}
	return &statev1.ReportRecord{Time: oc.shard.machine.Now, Step: ref.Proto(), EventTime: c.GetEventTime()}
}

// requestOutcomeCount counts the requests of one log entry that have the same specification, sender and outcome.
type requestOutcomeCount struct {
	requestOutcomeKey
	count uint64
}

// requestOutcomeKey identifies one counter of requests: those of one sender, for one specification, that have had the same outcome.
type requestOutcomeKey struct {
	namespace, spec string
	stepSender
	outcome ledger.Outcome
}

// maxSums bounds the counters of request outcomes that a log entry collects before it adds them to the ledger. Their list
// (requestOutcomeCounter.sums) is searched for each request, and so must be short.
const maxSums = 16

// addToSum counts one request in the temporary counters of the current log entry. If it needs a new counter and their list is full, it
// first moves them all into the ledger.
func (oc *requestOutcomeCounter) addToSum(key requestOutcomeKey) {
	for i := range oc.sums {
		if oc.sums[i].requestOutcomeKey == key {
			oc.sums[i].count++
			return
		}
	}
	if len(oc.sums) == maxSums {
		oc.flush()
	}
	oc.sums = append(oc.sums, requestOutcomeCount{key, 1})
}

// flush moves the counts of request outcomes that the current log entry has collected into the ledger. The shard calls it at the end of
// each log entry.
func (oc *requestOutcomeCounter) flush() {
	for _, sum := range oc.sums {
		oc.shard.judge.Ledger.Count(ledger.OutcomeKey(sum.namespace, sum.spec, sum.reporter(), sum.outcome), sum.count, oc.shard.machine.Now, nil)
	}
	clear(oc.sums)
	oc.sums = oc.sums[:0]
}

// withdrawOutOfOrder corrects the ledger before a re-ingest judges an identifier's records anew. It withdraws the count of the steps that
// were dropped for arriving out of order. p, the identifier's position in their source, has their number.
func (oc *requestOutcomeCounter) withdrawOutOfOrder(namespace string, p positions.SourcePosition) {
	reporter := ""
	if oc.active() {
		reporter = ledger.Source(p.Source)
	}
	oc.shard.judge.Ledger.Withdraw(ledger.OutcomeKey(namespace, p.Spec, reporter, ledger.OutOfOrder), p.Read.GetOutOfOrder())
}

// countRecords applies the command CountRecords, which adds to the ledger the source records and steps that have reached no shard, such as
// lines that spex ingest could not map. It also withdraws such counts for the inputs that a re-ingest reads again.
func (oc *requestOutcomeCounter) countRecords(cmd *statev1.CountRecords) machine.Result {
	s := oc.shard
	if s.machine.Level < feature.Accounts { // the sending node has reached this feature level, and the shard's leader soon will
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard has not reached feature level %d yet: try again", feature.Accounts)
	}
	for _, c := range cmd.GetCounts() {
		if len(c.GetReadAgain()) > 0 {
			s.judge.Ledger.ReadAgain(c.GetNamespace(), c.GetSpec(), c.GetReporter(), c.GetRun().GetRun(), c.GetReadAgain())
			continue
		}
		at := min(cmp.Or(c.GetTime(), s.machine.Now), s.machine.Now)
		var example *statev1.ReportRecord
		if c.GetInstance() != "" {
			example = &statev1.ReportRecord{Time: at, Step: machine.StepRef{Key: machine.Key{Namespace: c.GetNamespace(), ID: c.GetInstance()}}.Proto()}
		}
		outcome := ledger.Outcome(c.GetOutcome())
		key := ledger.OutcomeKey(c.GetNamespace(), c.GetSpec(), c.GetReporter(), outcome)
		added := s.judge.Ledger.CountRun(key, c.GetRun(), at, c.GetDetail(), example)
		unattributed := outcome.IsUnchecked() && example == nil && added > c.GetMarked()
		if unattributed && s.machine.Level >= feature.AllHoles && s.machine.Level < feature.StrayLosses {
			s.judge.Ledger.RecordUnattributed(key, at)
		}
	}
	return machine.Result{}
}

// heldEntries counts the held steps of a namespace, which have no outcome yet, and returns the counts in the form of ledger entries. It
// reads no instance, so a step counts for the specification that it names, or else for any.
func (oc *requestOutcomeCounter) heldEntries(namespace string) []*ledger.Entry {
	counts := map[requestOutcomeKey]uint64{}
	oc.shard.held.Ascend(&heldSteps{key: machine.Key{Namespace: namespace}}, func(h *heldSteps) bool {
		if h.key.Namespace != namespace {
			return false
		}
		for _, st := range h.steps {
			counted := requestOutcomeKey{stepSender: senderOf(st.cmd, st.principal)}
			if sc := scopeOf(st.cmd); len(sc) == 1 {
				counted.spec = sc[0]
			}
			counts[counted]++
		}
		return true
	})
	l := ledger.New()
	for counted, n := range counts {
		l.Count(ledger.OutcomeKey(namespace, counted.spec, counted.reporter(), ledger.Held), n, oc.shard.machine.Now, nil)
	}
	return l.Of(namespace, "")
}

// stepSender says who has sent a step: a source, by the name of its mapping, or else the authenticated caller. At most one field is set.
type stepSender struct{ source, principal string }

// senderOf returns who has sent a step: its source if it has a position in one, and otherwise principal, the authenticated caller.
func senderOf(c *statev1.Step, principal string) stepSender {
	if source := c.GetObservation().GetPosition().GetSource(); source != "" {
		source, _, _ = strings.Cut(source, "/")
		return stepSender{source: source}
	}
	return stepSender{principal: principal}
}

// reporter returns the name under which the ledger counts the sender.
func (s stepSender) reporter() string {
	if s.source != "" {
		return ledger.Source(s.source)
	}
	return ledger.Service(s.principal)
}
