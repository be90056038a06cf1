package fsm

import (
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// lostCommitHandler records in instances that the database of an outbox has lost commits, as in a failover. One such event is called a
// loss. A handler is made for one loss and one command. See "Lost commits" in doc.go.
//
// It never removes a step from a history. A step whose commit is lost is called undone, and an entry among the instance's missing steps
// lists it. Applying a loss twice adds no second entry, and the ledger counts an instance once for each loss.
//
// For example, pay was delivered in relay round 9, and after a failover the table has only round 8. The order stays paid, and gets an entry
// which says that it may also be unpaid. A second pay is then only a possible deviation, and a third one a deviation.
type lostCommitHandler struct {
	missingStepRecorder
	loss lostOutboxCommits
}

// applyLostCommit applies the command MarkLostCommit, which tells one identifier that the database of an outbox has lost commits. The
// command has three forms: it exempts a row that the table still has, or infers rows that were lost before the relay read them, or else
// records the stored and held steps of the lost relay rounds as undone. It ignores an instance that the caller may not write.
func (m missingStepRecorder) applyLostCommit(c *statev1.MarkLostCommit) machine.Result {
	if m.entry.Level < feature.LostCommits {
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard has not reached feature level %d yet: try again", feature.LostCommits)
	}
	m.shard.extendErasureIfGone(c.GetKey())
	handler, key := lostCommitHandler{m, lostOutboxCommits{c.GetLoss(), c.GetSpecs()}}, machine.KeyOf(c.GetKey())
	switch rec := m.shard.loadRecord(key); {
	case rec.Instance() != nil && !handler.loss.specs.Has(rec.Spec.Name):
	case c.GetKept() != "":
		handler.exemptRow(key, rec, c.GetKept())
	case handler.loss.GetUnread() != nil:
		handler.recordUnread(key, rec)
	default:
		handler.editHeld(key, func(held *statev1.Step) { held.Observation.UndoneBy = proto.CloneOf(c.GetLoss()) })
		handler.recordStored(rec)
	}
	return machine.Result{}
}

// rememberRound lets an instance remember the relay round in which the outbox row c was delivered, so that its step can be found if the
// database loses that round. res is the result of storing the row as a step. If the row's commit was lost while the step was held, the step
// is recorded as undone at once.
func (m missingStepRecorder) rememberRound(c *statev1.Step, res machine.Result) {
	answer, _ := res.Value.(*StepResult)
	stored := answer != nil && answer.Held == nil && answer.Effect < typesv1.Effect_EFFECT_UNCHANGED
	if deliveryOf(c, 0).Round == 0 || !stored || m.entry.Level < feature.LostCommits {
		return
	}
	rec := m.shard.loadRecord(answer.Ref.Key)
	in := rec.Instance()
	if in == nil {
		return
	}
	if answer.Effect == typesv1.Effect_EFFECT_BEGAN && answer.Ref.Seq > 1 {
		in.Rounds = in.Rounds.With(deliveryOf(c, 1))
	}
	in.Rounds = in.Rounds.With(deliveryOf(c, answer.Ref.Seq))
	m.shard.storeRecord(rec)
	if loss := c.GetObservation().GetUndoneBy(); loss != nil {
		lostCommitHandler{m, lostOutboxCommits{CommitLoss: loss}}.recordStored(rec)
	}
}

// deliveryOf returns the outbox and the relay round in which the step c was delivered, together with seq, its sequence number. Outbox and
// round are 0 unless c is the row of an outbox.
func deliveryOf(c *statev1.Step, seq uint64) missingstep.Delivery {
	r := c.GetObservation().GetReading()
	return missingstep.Delivery{Outbox: r.GetOutbox(), Round: r.GetRound(), Seq: seq}
}

// isRetake reports whether the outbox row c, whose request id is known already, is a new step and no retry. That is so if the database has
// lost the commit of the step with that id, and the row was read after the loss was noticed. The parameter first is the remembered request
// with that id. The instance may be nil.
func isRetake(in *judge.Instance, c *statev1.Step, first requests.Request) bool {
	if in == nil || first.Kind != requests.Step || first.Incarnation != in.Incarnation {
		return false
	}
	isFirst := func(st *typesv1.UndoneStep) bool { return st.Seq == first.Seq }
	return slices.ContainsFunc(in.Missing.Undoing(), func(m *statev1.MissingStep) bool {
		lost := m.Undone.Commit
		isLater := int64(deliveryOf(c, 0).Round) > lost.Time.AsTime().UnixMilli()
		return m.Reason == missingstep.LostCommit && isLater && slices.ContainsFunc(lost.Steps, isFirst)
	})
}

// exemptRow keeps the stored or held step of an outbox row from being undone, since the table still has the row although its database has
// lost commits. It moves the step into the last relay round that the database has kept. rec may be nil.
func (lh lostCommitHandler) exemptRow(key machine.Key, rec *judge.InstanceRecord, requestID string) {
	lh.editHeld(key, func(held *statev1.Step) {
		if held.GetRequestId() == requestID {
			held.Observation.Reading.Round = lh.loss.GetKeptRound()
		}
	})
	in := rec.Instance()
	if in == nil {
		return
	}
	e, found := rec.Window.Find(requestID)
	stored := found && e.Incarnation == in.Incarnation && e.Effect < judge.EffectUnchanged
	all := in.Rounds.All()
	for i, d := range all {
		isOwn := stored && d.Seq == e.Seq || d.Seq == 1 && in.InitRequest == requestID
		if isOwn && lh.loss.covers(d) {
			all[i].Round = lh.loss.GetKeptRound()
		}
	}
	in.Rounds = missingstep.RoundLogOf(all)
	lh.shard.storeRecord(rec)
}

// editHeld changes those held steps of an identifier that have come in relay rounds which the outbox's database has lost. It replaces each
// by a copy, and calls edit on the copy.
func (lh lostCommitHandler) editHeld(key machine.Key, edit func(*statev1.Step)) {
	steps := slices.Clone(lh.shard.heldStepsOf(key).all())
	for i, st := range steps {
		if lh.loss.coversHeld(st) {
			steps[i].cmd = proto.CloneOf(st.cmd)
			edit(steps[i].cmd)
		}
	}
	lh.shard.setHeld(key, steps)
}

// recordStored records as undone those stored steps of an instance that came in relay rounds which the outbox's database has lost, if there
// are any. rec may be nil.
func (lh lostCommitHandler) recordStored(rec *judge.InstanceRecord) {
	in := rec.Instance()
	if in == nil {
		return
	}
	var lost []uint64
	for _, d := range in.Rounds.All() {
		if lh.loss.covers(d) {
			lost = append(lost, d.Seq)
		}
	}
	if len(lost) == 0 {
		return
	}
	in.Rounds = missingstep.RoundLogOf(slices.DeleteFunc(in.Rounds.All(), lh.loss.covers))
	missingStep := lh.missingStepFor(in, lost)
	lh.forgetVersions(in, missingStep.Undone.Since)
	lh.addEntry(rec, missingStep)
}

// missingStepFor returns the entry for an instance's missing steps which says that some of its stored steps are undone, because their
// database has lost the commits. The parameter lost has their sequence numbers. The entry lists the states to which the instance may have
// gone back, and its time lies just after the last of these steps.
func (lh lostCommitHandler) missingStepFor(in *judge.Instance, lost []uint64) *statev1.MissingStep {
	version, h := lh.judge.Spec(in.Spec), &in.History
	undone, last := &statev1.Undone{Since: math.MaxInt64}, int64(0)
	var steps []*typesv1.UndoneStep
	follows := false // set once a series of consecutive undone steps has given its state to go back to
	for _, seq := range lost {
		if !h.Has(seq) {
			steps = append(steps, &typesv1.UndoneStep{Seq: seq})
			undone.BackTo = version.StatesBefore("")
			undone.Since, last = min(undone.Since, lh.loss.keptRoundTime()-version.TimeSettings.Tolerance), max(last, lh.loss.keptRoundTime())
			continue
		}
		st := h.At(seq)
		at := st.TimelineStep(seq, 0).NotAfter
		steps = append(steps, &typesv1.UndoneStep{Seq: seq, Action: version.ActionToRepeat(st), EventTime: timestamppb.New(judge.EventTime(st.EventTime))})
		undone.Since, last = min(undone.Since, at), max(last, at)
		if !follows || !slices.Contains(lost, h.Before(seq)) {
			back := version.StatesIfUndone(st)
			undone.BackTo, follows = append(undone.BackTo, back...), len(back) > 0
		}
	}
	slices.Sort(undone.BackTo)
	undone.BackTo, undone.Commit = slices.Compact(undone.BackTo), lh.loss.describe(steps)
	for _, m := range in.Missing.Undoing() { // come after earlier losses of this database, which may now have gone back further
		if m.Undone.Commit.Source == lh.loss.GetSource() {
			last = max(last, m.From)
		}
	}
	after := last + 1
	return &statev1.MissingStep{
		Reason:    missingstep.LostCommit,
		Actions:   []string{missingstep.NoStep},
		From:      after,
		Until:     after,
		EventTime: after,
		Seq:       in.Seq,
		Undone:    undone,
	}
}

// forgetVersions removes the row versions from the steps of an outbox whose database has lost commits, since the database will give the
// same versions to other steps. Only their times order these steps then. It leaves the steps that happened before the time since.
func (lh lostCommitHandler) forgetVersions(in *judge.Instance, since int64) {
	for seq := in.History.First; in.History.Has(seq); seq++ {
		st := *in.History.At(seq)
		if st.Source == judge.ProgramVersionSource && st.Extra.GetOutbox() == lh.loss.GetOutbox() && st.TimelineStep(seq, 0).NotAfter >= since {
			st.Source = 0
			st.SetFlag(judge.HasVersion, false)
			in.History.Set(seq, st)
		}
	}
}

// addEntry adds an entry about lost commits to the missing steps of a live instance, and withdraws the findings that it could explain. The
// ledger counts the instance only once for each failover of the database.
func (lh lostCommitHandler) addEntry(rec *judge.InstanceRecord, missingStep *statev1.MissingStep) {
	in := rec.Live
	if !slices.ContainsFunc(in.Missing, lh.loss.ownsEntry) {
		key := ledger.OutcomeKey(rec.Key.Namespace, rec.Spec.Name, ledger.Source(missingStep.Undone.Commit.Source), ledger.LostCommit)
		lh.judge.Ledger.CountOne(key, lh.entry.Now, &statev1.ReportRecord{Time: lh.entry.Now, Step: machine.StepRef{Key: rec.Key, Incarnation: in.Incarnation}.Proto()})
	}
	lh.excuseBy(rec, lh.judge.Spec(in.Spec), in.Missing.With(missingStep))
}

// recordUnread gives an instance a missing step for outbox rows that the database lost before the relay read them, but only if such rows
// would explain one of its faults. If the identifier has no instance, it checks whether its beginning may be among these rows. rec may be
// nil.
func (lh lostCommitHandler) recordUnread(key machine.Key, rec *judge.InstanceRecord) {
	if rec != nil && slices.ContainsFunc(*rec.MissingSteps(), lh.loss.ownsInferredEntry) {
		return
	}
	in := rec.Instance()
	if in == nil {
		lh.recordUnreadBeginning(key)
		return
	}
	version, draft := lh.judge.Spec(in.Spec), *in
	missingStep := lh.loss.missingStepForUnread(version.Table().HasAction)
	missingStep.Seq, missingStep.Until, missingStep.MayLower = in.Seq, lh.loss.GetUnread().GetUntil(), version.HasNegativeAmounts(in)
	undone := missingStep.Undone
	if lh.loss.mayHaveAction("") {
		undone.Commit = lh.loss.describe(lh.guessUnreadSteps(version, in))
	}
	missingStep.Undone = nil // test whether the lost rows alone explain a fault, without going back to an earlier state
	draft.Missing, draft.Possible = missingstep.Steps{missingStep}, nil
	x := judge.FaultExcuser{Judge: lh.judge, Version: version, Key: key, In: &draft}
	explained := slices.DeleteFunc(lh.loss.suspectSteps(in), func(seq uint64) bool { return !x.ExplainsStep(seq) })
	if len(explained) == 0 || len(undone.Commit.Steps) == 0 {
		return
	}
	if first := in.History.At(explained[0]); first.Verdict != typesv1.Verdict_VERDICT_OK {
		undone.BackTo = []string{first.T.From}
	}
	missingStep.Undone, missingStep.Until = undone, x.EarliestTimeAfter(in.History.LatestOf(explained))
	lh.addEntry(rec, missingStep)
}

// guessUnreadSteps guesses which steps an outbox's database has lost before the relay read them, if the actions of that outbox are unknown.
// It returns one step for each action of the specification, except for those that the instance has lately had from elsewhere.
func (lh lostCommitHandler) guessUnreadSteps(version *judge.SpecVersionState, in *judge.Instance) (steps []*typesv1.UndoneStep) {
	all, taken := in.Rounds.All(), map[string]bool{}
	for _, seq := range in.History.UpTo(in.Latest(), missingstep.ExactRounds) {
		if !lh.loss.hasSent(all, seq) {
			taken[in.History.At(seq).T.Action] = true
		}
	}
	actions, _ := version.Table().Ahead(version.Definition.GetInitialState())
	for _, action := range actions {
		if !taken[action] {
			steps = append(steps, &typesv1.UndoneStep{Action: action})
		}
	}
	return steps
}

// recordUnreadBeginning handles an identifier without an instance, after an outbox's database has lost rows before the relay read them. If
// a held step may be waiting for such rows, it records the instance's beginning as missing, and also the outbox's steps after it.
func (lh lostCommitHandler) recordUnreadBeginning(key machine.Key) {
	missingStep := lh.loss.missingStepForUnread(func(string) bool { return true })
	missingStep.Specs = slices.Clone(lh.loss.specs)
	waits := false
	for _, st := range lh.shard.heldStepsOf(key).all() {
		if lh.loss.mayIncludeBeginningOf(st) {
			waits, missingStep.Until = true, max(missingStep.Until, st.happened())
		}
	}
	if !waits {
		return
	}
	lh.recordStep(&statev1.Step{Key: key.Proto(), Action: spec.Initialisation, Specs: lh.loss.specs}, missingstep.LostCommit, lh.entry.Now)
	if rec := lh.shard.loadRecord(key); rec != nil && len(rec.MissingBeforeInit) > 0 && len(missingStep.Undone.Commit.Steps) > 0 {
		rec.MissingBeforeInit = rec.MissingBeforeInit.With(missingStep).Bounded(func() []int64 { return nil })
		lh.shard.storeRecord(rec)
	}
}

// lostOutboxCommits describes the commits that the database of one outbox has lost: those of a range of relay rounds, or rows that the
// relay has never read. A round is the relay's epoch, a growing number that it writes into the table after it has read rows.
type lostOutboxCommits struct {
	*typesv1.CommitLoss
	// specs has the specifications whose instances may be changed: those that the caller who reports the lost commits may write. An empty
	// list means all.
	specs machine.SpecScope
}

// covers reports whether the delivery d of a step is among the lost commits: it came from their outbox, in a relay round that is lost.
func (l lostOutboxCommits) covers(d missingstep.Delivery) bool {
	return d.Outbox == l.GetOutbox() && l.GetKeptRound() < d.Round && d.Round <= l.GetLastRound()
}

// coversHeld reports whether a held step is yet to be flagged as undone: it came in a relay round that the database has lost, has no such
// flag, and belongs to a specification that the reporter of the lost commits may write.
func (l lostOutboxCommits) coversHeld(st heldStep) bool {
	isUndone := st.cmd.GetObservation().GetUndoneBy() != nil
	return l.covers(deliveryOf(st.cmd, 0)) && !isUndone && scopeOf(st.cmd).Within(l.specs)
}

// keptRoundTime converts the last relay round that the outbox's database has kept into a time, in Unix nanoseconds. The number of a round
// is at most the cluster's time in Unix milliseconds, so the steps of the lost rounds were delivered after the result.
func (l lostOutboxCommits) keptRoundTime() int64 {
	return int64(l.GetKeptRound()) * int64(time.Millisecond)
}

// describe returns the description of the lost commits that users see in an instance, with the given steps as the ones that were lost.
func (l lostOutboxCommits) describe(steps []*typesv1.UndoneStep) *typesv1.LostCommit {
	return &typesv1.LostCommit{
		Source: strings.Clone(l.GetSource()), Time: timestamppb.New(time.Unix(0, l.GetTime())),
		Steps: missingstep.BoundedUndone(steps), Inferred: l.GetUnread() != nil,
	}
}

// ownsEntry reports whether m, an entry among an instance's missing steps, was made for these lost commits: it has their source and time.
func (l lostOutboxCommits) ownsEntry(m *statev1.MissingStep) bool {
	c := m.GetUndone().GetCommit()
	return c != nil && c.Source == l.GetSource() && c.Time.AsTime().UnixNano() == l.GetTime()
}

// The following methods are about rows that an outbox's database has lost before its relay read them. For example, it may lose a payment
// after another service has heard of it. The only trace is a shipment at that time that looks forbidden. So an instance gets a missing step
// only if a row of that outbox would explain one of its faults.

// mayHaveCaused reports whether a step at the given time may be another service's reaction to an outbox row that the database lost before
// the relay read it.
func (l lostOutboxCommits) mayHaveCaused(at int64) bool {
	return l.GetUnread().GetFrom() <= at && at <= l.GetUnread().GetUntil()
}

// mayHaveAction reports whether an outbox row that the database lost before the relay read it may have had the given action. For the empty
// action, it reports whether the outbox's actions are unknown.
func (l lostOutboxCommits) mayHaveAction(action string) bool {
	return slices.Contains(l.GetUnread().GetActions(), action) || slices.Contains(l.GetUnread().GetActions(), "")
}

// ownsInferredEntry reports whether m, an entry among an instance's missing steps, was made for these lost commits, and stands for rows
// that the relay has never read.
func (l lostOutboxCommits) ownsInferredEntry(m *statev1.MissingStep) bool {
	return l.ownsEntry(m) && m.Undone.Commit.Inferred
}

// suspectSteps returns the sequence numbers of an instance's faulty steps that may be explained by outbox rows which the database lost
// before the relay read them. Such a step did not come from that outbox, and happened when other services may have acted on the rows.
func (l lostOutboxCommits) suspectSteps(in *judge.Instance) (list []uint64) {
	for seq := max(in.History.First, 2); in.History.Has(seq); seq++ {
		st := in.History.At(seq)
		atFault := st.Verdict != typesv1.Verdict_VERDICT_OK || st.Broken() || in.Run.ViolationProvedBy(seq) != nil
		if atFault && l.mayHaveCaused(st.TimelineStep(seq, 0).NotAfter) && !l.hasSent(in.Rounds.All(), seq) {
			list = append(list, seq)
		}
	}
	return list
}

// hasSent reports whether the step seq of an instance has come from the outbox that has lost commits. The parameter all says from which
// outbox, and in which relay round, the instance's steps were delivered.
func (l lostOutboxCommits) hasSent(all []missingstep.Delivery, seq uint64) bool {
	return slices.ContainsFunc(all, func(d missingstep.Delivery) bool { return d.Seq == seq && d.Outbox == l.GetOutbox() })
}

// mayIncludeBeginningOf reports whether the outbox rows that the database lost before the relay read them may include the beginning for
// which the held step st waits. It is false for a step from the same outbox.
func (l lostOutboxCommits) mayIncludeBeginningOf(st heldStep) bool {
	isOwn := deliveryOf(st.cmd, 0).Outbox == l.GetOutbox()
	return !isOwn && l.mayHaveAction(spec.Initialisation) && l.mayHaveCaused(st.happened())
}

// missingStepForUnread returns a missing step that stands for the outbox rows which the database lost before the relay read them. It has
// those actions of the outbox for which include returns true, or stands for any action if they are unknown. The caller sets its field
// Until, the latest time at which the steps may have happened.
func (l lostOutboxCommits) missingStepForUnread(include func(action string) bool) *statev1.MissingStep {
	from := l.GetUnread().GetFrom()
	missingStep := &statev1.MissingStep{Reason: missingstep.LostCommit, Actions: []string{missingstep.NoStep}, From: from, Until: from, EventTime: from}
	var steps []*typesv1.UndoneStep
	for _, action := range l.GetUnread().GetActions() {
		if action == "" || action != spec.Initialisation && include(action) {
			missingStep.Actions, steps = append(missingStep.Actions, action), append(steps, &typesv1.UndoneStep{Action: action})
		}
	}
	if l.mayHaveAction("") {
		missingStep.Actions = nil
	}
	missingStep.Undone = &statev1.Undone{Commit: l.describe(steps), Since: from}
	return missingStep
}

const (
	// lossPageSize is how many instances of a specification one page of the search for lost commits looks at (LossSearch.Page).
	lossPageSize = 1000
	// lossClockSkew is how far the clock of a shard may be behind the clocks that have dated the lost commits of an outbox. The search for
	// the affected instances begins that much earlier.
	lossClockSkew = 5 * time.Minute
)

// LossSearch finds the identifiers of a shard that are affected when the database of an outbox has lost commits, and returns the commands
// that record this in their instances. It changes nothing itself, and holds the lock of its shard only briefly.
type LossSearch struct {
	shard     *Shard
	namespace string
	loss      lostOutboxCommits
}

// SearchLoss returns a search for the identifiers of a namespace that are affected when the database of an outbox has lost commits. It is
// limited to the specifications in specs, unless that is empty.
func (s *Shard) SearchLoss(namespace string, specs []string, loss *typesv1.CommitLoss) LossSearch {
	return LossSearch{s, namespace, lostOutboxCommits{loss, specs}}
}

// Keep returns the command that keeps the step of an outbox row from being undone, since the table still has the row although its database
// has lost commits. It returns nil if no command is needed. id is the row's instance, and requestID its request id.
func (x LossSearch) Keep(id, requestID string) (cmd *statev1.Command) {
	key := machine.Key{Namespace: x.namespace, ID: id}
	x.shard.withReadLock(func() {
		if x.shard.checkOwned(key) == nil && (x.concerns(x.shard.records.Peek(key)) || x.concernsHeld(x.shard.heldStepsOf(key))) {
			cmd = x.command(key, requestID)
		}
	})
	return cmd
}

// Page looks at one page of the shard's instances, and returns the commands that record the lost commits in those that are affected. The
// parameter after is the id behind which the page begins, or empty for the first page. If the result last is not empty, the search must go
// on with Page(last).
func (x LossSearch) Page(after string) (cmds []*statev1.Command, last string) {
	specs := x.loss.specs
	if len(specs) == 0 {
		specs = machine.SpecScope{""}
	}
	for _, name := range specs {
		q := instanceSearch{
			namespace: x.namespace,
			spec:      name,
			only:      Only{Since: x.earliestStoreTime()},
			after:     recordstore.ListCursor{ID: after},
			limit:     lossPageSize,
		}
		var cutAt *recordstore.ListCursor
		end, more := x.shard.findInstances(q, func(hits []listedInstanceRecord) {
			bytes := 0
			for i, h := range hits {
				if bytes >= x.shard.records.Limits.Bytes {
					cutAt = &hits[i-1].ListCursor
					return
				}
				rec := x.shard.records.RecordOf(h.CacheEntry)
				if x.concerns(rec) {
					cmds = append(cmds, x.command(h.Key, ""))
				}
				if rec != nil && recordstore.HasSegments(rec) { // the query has counted only the head of a long record
					bytes += recordstore.ViewBytes(rec)
				}
			}
		})
		if cutAt != nil {
			end, more = *cutAt, true
		}
		if more && (last == "" || end.ID < last) {
			last = end.ID
		}
	}
	return cmds, last
}

// Held returns the commands that record the lost commits for the identifiers whose held steps are affected. Apply them before the commands
// for stored steps, which Page returns, since a held step may be stored at any time.
func (x LossSearch) Held() (cmds []*statev1.Command) {
	x.shard.withReadLock(func() {
		x.shard.held.Ascend(&heldSteps{key: machine.Key{Namespace: x.namespace}}, func(h *heldSteps) bool {
			if h.key.Namespace == x.namespace && x.concernsHeld(h) {
				cmds = append(cmds, x.command(h.key, ""))
			}
			return h.key.Namespace == x.namespace
		})
	})
	return cmds
}

// earliestStoreTime returns a time before which no step was stored that the lost commits affect, so that older instances can be skipped. It
// derives that from the last relay round that the database has kept, whose number is a time. It returns zero if that lies after the commits
// were found to be lost: a clock has been far ahead then, and the round tells nothing.
func (x LossSearch) earliestStoreTime() time.Time {
	if unread := x.loss.GetUnread(); unread != nil {
		return time.Unix(0, unread.GetFrom()).Add(-lossClockSkew)
	}
	if x.loss.keptRoundTime() > x.loss.GetTime() {
		return time.Time{}
	}
	return time.Unix(0, x.loss.keptRoundTime()).Add(-lossClockSkew)
}

// concerns reports whether the lost commits of an outbox affect the instance in rec: it has a step of a lost relay round, or a fault that
// may be explained by rows which were lost before the relay read them. rec may be nil.
func (x LossSearch) concerns(rec *judge.InstanceRecord) bool {
	switch in := rec.Instance(); {
	case in == nil:
		return false
	case x.loss.GetUnread() != nil:
		return len(x.loss.suspectSteps(in)) > 0
	default:
		return slices.ContainsFunc(in.Rounds.All(), x.loss.covers)
	}
}

// concernsHeld reports whether the lost commits of an outbox affect one of h, the held steps of an identifier. h may be nil.
func (x LossSearch) concernsHeld(h *heldSteps) bool {
	if x.loss.GetUnread() != nil {
		return slices.ContainsFunc(h.all(), x.loss.mayIncludeBeginningOf)
	}
	return slices.ContainsFunc(h.all(), x.loss.coversHeld)
}

// command returns the command that tells an identifier of the lost commits of an outbox. If kept is not empty, the command instead exempts
// the row with that request id, which the table still has.
func (x LossSearch) command(key machine.Key, kept string) *statev1.Command {
	cmd := &statev1.MarkLostCommit{Key: key.Proto(), Loss: x.loss.CommitLoss, Kept: kept, Specs: x.loss.specs}
	return &statev1.Command{Kind: &statev1.Command_MarkLostCommit{MarkLostCommit: cmd}}
}
