package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// requestOutcomeCounter counts what became of each step and each beginning that a shard receives: judged, ignored on purpose, or not checked for
// some reason. The counts lie in the ledger, which has the shard's counters by specification and reporter. It keeps nothing between log
// entries.
//
// Each request gets one outcome, so that no step is lost silently. The counter goes by the result of the request, so new code that drops a
// step counts as ledger.Unaccounted until outcomeOf knows it.
//
// For example, pay counts as ledger.Judged, and its retry as ledger.Repeated. A ship that is held counts only when its hold ends. A refused
// step counts as not checked, and that count is withdrawn if the step is sent again and judged.
type requestOutcomeCounter struct {
	shard *Shard
	// current is about the request that is being applied.
	current currentRequestInfo
	// sums counts the judged and ignored requests of the log entry until flush, which spares each of them a change of the ledger.
	sums []requestOutcomeCount
}

// currentRequestInfo has what the requestOutcomeCounter must know of the request that is being applied, and cannot see in its result.
type currentRequestInfo struct {
	// principal is the name of the authenticated caller.
	principal string
	// dropped is why the step was not checked, wholly or in part; ledger.Unaccounted if nothing has said so. It is ledger.Held for a
	// step that gets its outcome when its hold ends.
	dropped ledger.Outcome
}

// active reports whether the shard counts outcomes. It does from feature.Accounts on, except in a dry run, where nobody reads them.
func (oc *requestOutcomeCounter) active() bool {
	return oc.shard.machine.Level >= feature.Accounts && !oc.shard.judge.KeepsArrivalOrder
}

// countCommand counts a command that was just applied, if it is a step or a beginning.
func (oc *requestOutcomeCounter) countCommand(cmd *statev1.Command, res Result) {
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

// mustBeRetried reports whether an error tells its caller to send the same request again. The request counts then.
func mustBeRetried(why typesv1.Reason) bool {
	switch why {
	case typesv1.Reason_REASON_UNAVAILABLE, typesv1.Reason_REASON_WRONG_TARGET, typesv1.Reason_REASON_MEMORY, typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED:
		return true
	}
	return false
}

// countBeginning counts the outcome of the command InitInstance. To begin an instance again that exists with the same specification counts
// as ignored on purpose, and not as a refusal.
func (oc *requestOutcomeCounter) countBeginning(c *statev1.InitInstance, res Result) {
	step := &statev1.Step{Key: c.GetKey(), Action: spec.Initialisation, EventTime: c.GetEventTime(), Specs: []string{c.GetSpec()}}
	outcome := oc.outcomeOf(step, res)
	inUse := outcome == ledger.Refused(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_ALREADY_IN_USE)
	if inUse && oc.shard.loadRecord(KeyOf(c.GetKey())).Spec.Name == c.GetSpec() {
		outcome = ledger.AlreadyBegun
	}
	oc.count(step, outcome)
}

// countStep counts the outcome of a step with the result res, except for those that spex ingest counts itself.
func (oc *requestOutcomeCounter) countStep(c *statev1.Step, res Result) {
	if res.Err != nil && c.GetObservation().GetReading() != nil { // only spex ingest knows which of its refusals are final
		return
	}
	if isSkipped(c) { // spex ingest counts the record
		return
	}
	oc.count(c, oc.outcomeOf(c, res))
}

// outcomeOf returns what became of the request that is being applied, by its result. It returns ledger.Unaccounted if nothing tells.
func (oc *requestOutcomeCounter) outcomeOf(c *statev1.Step, res Result) ledger.Outcome {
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

// count adds a request with its outcome to the ledger, for each specification that it may be meant for. A step that may be sent again is
// remembered by a hash: it counts as not checked only once, and no longer after it was judged.
func (oc *requestOutcomeCounter) count(c *statev1.Step, outcome ledger.Outcome) {
	if !oc.active() || outcome == ledger.Held {
		return
	}
	s, key := oc.shard, KeyOf(c.GetKey())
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
		if !belongsTo(rec, c) && !s.hasVersionOf(SpecKey{Namespace: key.Namespace, Name: name}) {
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
	}
}

// countRemoved gives an outcome to a held step that is removed before its hold ends.
func (oc *requestOutcomeCounter) countRemoved(st heldStep, outcome ledger.Outcome) {
	if oc.shard.machine.Level < feature.HeldCounted {
		return
	}
	removing := oc.current
	oc.current = currentRequestInfo{principal: st.principal}
	oc.count(st.cmd, outcome)
	oc.current = removing
}

// mayComeAgain reports whether a step with an outcome can still be judged if its reporter sends it again.
func mayComeAgain(o ledger.Outcome) bool {
	return o.IsRefusal() || o == ledger.NeverBegun || o == ledger.BeginningLost
}

// eventHash returns a hash of the event that a step tells of. It leaves out what a reporter may change to have a refused step taken, such
// as the request id.
func eventHash(c *statev1.Step) uint64 {
	what := cmp.Or(c.GetAction(), c.GetToState())
	return requests.HashOf(requests.Step, c.GetKey().GetNamespace(), c.GetKey().GetId(), what, c.GetData(), strconv.FormatInt(c.GetEventTime(), 36))
}

// positionHash returns a hash by which a record that may be of an erased instance counts once, however often it is read. The hash has no
// more of the identifier than an erasure leaves: its group. So ok is false for a local position, which other instances may have too, and
// for any outcome but ledger.MaybeErased.
func (oc *requestOutcomeCounter) positionHash(c *statev1.Step, outcome ledger.Outcome) (hash uint64, ok bool) {
	o := c.GetObservation()
	at := o.GetPosition()
	if outcome != ledger.MaybeErased || !at.GetGlobal() || oc.shard.machine.Level < feature.ErasedOnce {
		return 0, false
	}
	key := KeyOf(c.GetKey())
	position := fmt.Sprintf("%s %d %d %d %d", at.GetSource(), at.GetMajor(), at.GetMinor(), groupOf(key), c.GetEventTime())
	return requests.HashOf(requests.Step, key.Namespace, "", o.GetSpec(), "", position), true
}

// belongsTo reports whether a step is meant for the specification of its identifier. rec may be nil.
func belongsTo(rec *judge.InstanceRecord, c *statev1.Step) bool {
	return rec != nil && rec.Spec.Name != "" && scopeOf(c).Has(rec.Spec.Name)
}

// drillSpec is the specification of drills, the tests that package drill runs against a live cluster. Their identifiers begin with this
// name. A drill has steps refused on purpose, which must not count for other specifications.
const drillSpec = "spex-drill"

// specsOf returns the specifications that a step counts for. The empty name stands for any. rec may be nil.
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

// exampleOf returns the example that the ledger keeps with an unchecked outcome, which names the instance of the step. It returns nil for
// any other outcome, and if the instance may have been erased. rec may be nil.
func (oc *requestOutcomeCounter) exampleOf(rec *judge.InstanceRecord, c *statev1.Step, outcome ledger.Outcome) *statev1.ReportRecord {
	mayBeErased := outcome == ledger.MaybeErased || mayComeAgain(outcome) && rec == nil && len(oc.shard.erasedInitRequests.batches) > 0
	if !outcome.IsUnchecked() || mayBeErased {
		return nil
	}
	ref := StepRef{Key: Key{Namespace: strings.Clone(c.GetKey().GetNamespace()), ID: strings.Clone(c.GetKey().GetId())}}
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

// requestOutcomeKey says what an requestOutcomeCount counts: the requests of one sender for one specification that have had one outcome.
type requestOutcomeKey struct {
	namespace, spec string
	stepSender
	outcome ledger.Outcome
}

// maxSums bounds the length of requestOutcomeCounter.sums, which is searched for each request.
const maxSums = 16

// addToSum counts one request in the sums of the log entry. If they are full, it flushes them first.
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

// flush moves the sums into the ledger. The shard calls it at the end of each log entry.
func (oc *requestOutcomeCounter) flush() {
	for _, sum := range oc.sums {
		oc.shard.judge.Ledger.Count(ledger.OutcomeKey(sum.namespace, sum.spec, sum.reporter(), sum.outcome), sum.count, oc.shard.machine.Now, nil)
	}
	clear(oc.sums)
	oc.sums = oc.sums[:0]
}

// withdrawOutOfOrder takes the steps out of the ledger that an identifier has dropped as out of order, from the source of its position p. A
// re-ingest is about to judge them anew.
func (oc *requestOutcomeCounter) withdrawOutOfOrder(namespace string, p judge.SourcePosition) {
	reporter := ""
	if oc.active() {
		reporter = ledger.Source(p.Source)
	}
	oc.shard.judge.Ledger.Withdraw(ledger.OutcomeKey(namespace, p.Spec, reporter, ledger.OutOfOrder), p.Read.GetOutOfOrder())
}

// countRecords applies the command CountRecords, which adds to the ledger the records and steps that have reached no shard, such as lines
// that spex ingest could not map. It also withdraws such counts for the inputs that a re-ingest reads again.
func (oc *requestOutcomeCounter) countRecords(cmd *statev1.CountRecords) Result {
	s := oc.shard
	if s.machine.Level < feature.Accounts { // the node that sent the counts knows of the level, and the leader soon will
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
			example = &statev1.ReportRecord{Time: at, Step: StepRef{Key: Key{Namespace: c.GetNamespace(), ID: c.GetInstance()}}.Proto()}
		}
		outcome := ledger.Outcome(c.GetOutcome())
		key := ledger.OutcomeKey(c.GetNamespace(), c.GetSpec(), c.GetReporter(), outcome)
		added := s.judge.Ledger.CountRun(key, c.GetRun(), at, c.GetDetail(), example)
		unattributed := outcome.IsUnchecked() && example == nil && added > c.GetMarked()
		if unattributed && s.machine.Level >= feature.AllHoles {
			s.judge.Ledger.RecordUnattributed(key, at)
		}
	}
	return Result{}
}

// heldEntries returns ledger entries that count the held steps of a namespace, which have no outcome yet. It reads no record, so they count
// for the specification that they name, or else for any.
func (oc *requestOutcomeCounter) heldEntries(namespace string) []*ledger.Entry {
	counts := map[requestOutcomeKey]uint64{}
	oc.shard.held.Ascend(&heldSteps{key: Key{Namespace: namespace}}, func(h *heldSteps) bool {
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

// senderOf returns the source of a step if it has a position, and otherwise the principal that has sent it.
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
