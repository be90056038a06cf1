package fsm

import (
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rounds"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// lostCommitHandler applies a loss to the instances of a shard.
type lostCommitHandler struct {
	missingStepRecorder
	loss commitLoss
}

// applyLostCommit applies the command MarkLostCommit.
func (m missingStepRecorder) applyLostCommit(c *statev1.MarkLostCommit) Result {
	if m.entry.Level < feature.LostCommits {
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard has not reached feature level %d yet: try again", feature.LostCommits)
	}
	m.shard.extendErasureIfGone(c.GetKey())
	u, key := lostCommitHandler{m, commitLoss{c.GetLoss(), c.GetSpecs()}}, KeyOf(c.GetKey())
	switch rec := m.shard.loadRecord(key); {
	case rec.Instance() != nil && !u.loss.specs.Has(rec.Spec.Name):
	case c.GetKept() != "":
		u.keep(key, rec, c.GetKept())
	case u.loss.GetUnread() != nil:
		u.recordUnread(key, rec)
	default:
		u.editHeld(key, func(held *statev1.Step) { held.Observation.UndoneBy = proto.CloneOf(c.GetLoss()) })
		u.recordStored(rec)
	}
	return Result{}
}

// rememberRound lets an instance remember the round of a row that has just been applied.
func (m missingStepRecorder) rememberRound(c *statev1.Step, res Result) {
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
		lostCommitHandler{m, commitLoss{CommitLoss: loss}}.recordStored(rec)
	}
}

func deliveryOf(c *statev1.Step, seq uint64) rounds.Delivery {
	r := c.GetObservation().GetReading()
	return rounds.Delivery{Outbox: r.GetOutbox(), Round: r.GetRound(), Seq: seq}
}

// isRetake reports whether a row has the request id of an undone step, and was read after the loss. It takes nil.
func isRetake(in *judge.Instance, c *statev1.Step, first requests.Request) bool {
	if in == nil || first.Kind != requests.Step || first.Incarnation != in.Incarnation {
		return false
	}
	isFirst := func(st *typesv1.UndoneStep) bool { return st.Seq == first.Seq }
	return slices.ContainsFunc(in.Missing.Undoing(), func(m *statev1.MissingStep) bool {
		lost := m.Undone.Commit
		return int64(deliveryOf(c, 0).Round) > lost.Time.AsTime().UnixMilli() && slices.ContainsFunc(lost.Steps, isFirst)
	})
}

// keep moves the step of a row into the last round that was kept. rec may be nil.
func (u lostCommitHandler) keep(key Key, rec *judge.InstanceRecord, requestID string) {
	u.editHeld(key, func(held *statev1.Step) {
		if held.GetRequestId() == requestID {
			held.Observation.Reading.Round = u.loss.GetKeptRound()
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
		if isOwn && u.loss.covers(d) {
			all[i].Round = u.loss.GetKeptRound()
		}
	}
	in.Rounds = rounds.Of(all)
	u.shard.storeRecord(rec)
}

// editHeld changes copies of the held steps that have come in the lost rounds.
func (u lostCommitHandler) editHeld(key Key, edit func(*statev1.Step)) {
	steps := slices.Clone(u.shard.heldBy(key).all())
	for i, st := range steps {
		if u.loss.coversHeld(st) {
			steps[i].cmd = proto.CloneOf(st.cmd)
			edit(steps[i].cmd)
		}
	}
	u.shard.setHeld(key, steps)
}

// recordStored marks an instance if it has steps of the lost rounds. rec may be nil.
func (u lostCommitHandler) recordStored(rec *judge.InstanceRecord) {
	in := rec.Instance()
	if in == nil {
		return
	}
	var lost []uint64
	for _, d := range in.Rounds.All() {
		if u.loss.covers(d) {
			lost = append(lost, d.Seq)
		}
	}
	if len(lost) == 0 {
		return
	}
	in.Rounds = rounds.Of(slices.DeleteFunc(in.Rounds.All(), u.loss.covers))
	mark := u.missingStepFor(in, lost)
	u.forgetVersions(in, mark.Undone.Since)
	u.add(rec, mark)
}

// missingStepFor returns the mark for some steps. It lies just after the last of them.
func (u lostCommitHandler) missingStepFor(in *judge.Instance, lost []uint64) *statev1.MissingStep {
	version, h := u.judge.Spec(in.Spec), &in.History
	undone, last := &statev1.Undone{Since: math.MaxInt64}, int64(0)
	var steps []*typesv1.UndoneStep
	follows := false // the step before was undone too, and has changed the state or followed one that has
	for _, seq := range lost {
		if !h.Has(seq) {
			steps = append(steps, &typesv1.UndoneStep{Seq: seq})
			undone.BackTo = version.StatesBefore("")
			undone.Since, last = min(undone.Since, u.loss.began()-version.AgeLimits.Tolerance), max(last, u.loss.began())
			continue
		}
		st := h.At(seq)
		at := st.TimelineStep(seq, 0).NotAfter
		steps = append(steps, &typesv1.UndoneStep{Seq: seq, Action: version.RepeatedBy(st), EventTime: timestamppb.New(judge.EventTime(st.EventTime))})
		undone.Since, last = min(undone.Since, at), max(last, at)
		if !follows || !slices.Contains(lost, h.Before(seq)) {
			back := version.StatesWithout(st)
			undone.BackTo, follows = append(undone.BackTo, back...), len(back) > 0
		}
	}
	slices.Sort(undone.BackTo)
	undone.BackTo, undone.Commit = slices.Compact(undone.BackTo), u.loss.commit(steps)
	for _, m := range in.Missing.Undoing() { // a restore may go back beyond an earlier loss
		if m.Undone.Commit.Source == u.loss.GetSource() {
			last = max(last, m.From)
		}
	}
	after := last + 1
	return &statev1.MissingStep{Reason: missingstep.LostCommit, Actions: []string{missingstep.NoStep}, From: after, Until: after, EventTime: after, Seq: in.Seq, Undone: undone}
}

// forgetVersions lets the outbox's steps since a time follow their times, since the database will give their versions to other steps.
func (u lostCommitHandler) forgetVersions(in *judge.Instance, since int64) {
	for seq := in.History.First; in.History.Has(seq); seq++ {
		st := *in.History.At(seq)
		if st.Source == judge.ProgramVersionSource && st.Extra.GetOutbox() == u.loss.GetOutbox() && st.TimelineStep(seq, 0).NotAfter >= since {
			st.Source = 0
			st.SetFlag(judge.HasVersion, false)
			in.History.Set(seq, st)
		}
	}
}

// add gives an instance a mark, and counts the instance once for the loss.
func (u lostCommitHandler) add(rec *judge.InstanceRecord, mark *statev1.MissingStep) {
	in := rec.Live
	if !slices.ContainsFunc(in.Missing, u.loss.hasMade) {
		key := ledger.OutcomeKey(rec.Key.Namespace, rec.Spec.Name, ledger.Source(mark.Undone.Commit.Source), ledger.LostCommit)
		u.judge.Ledger.CountOne(key, u.entry.Now, &statev1.ReportRecord{Time: u.entry.Now, Step: StepRef{Key: rec.Key, Incarnation: in.Incarnation}.Proto()})
	}
	u.excuseBy(rec, u.judge.Spec(in.Spec), in.Missing.With(mark))
}

// recordUnread marks an identifier if unread rows would explain what is wrong with it. rec may be nil.
func (u lostCommitHandler) recordUnread(key Key, rec *judge.InstanceRecord) {
	if rec != nil && slices.ContainsFunc(*rec.MissingSteps(), u.loss.hasInferred) {
		return
	}
	in := rec.Instance()
	if in == nil {
		u.recordUnreadBeginning(key)
		return
	}
	version, draft := u.judge.Spec(in.Spec), *in
	missingStep := u.loss.missingStepForUnread(version.Table().HasAction)
	missingStep.Seq, missingStep.Until, missingStep.MayLower = in.Seq, u.loss.GetUnread().GetUntil(), version.HasNegativeAmounts(in)
	undone := missingStep.Undone
	if u.loss.mayHaveHad("") {
		undone.Commit = u.loss.commit(u.leftByOthers(version, in))
	}
	missingStep.Undone = nil // only a missing step may explain the fault
	draft.Missing, draft.Possible = missingstep.Steps{missingStep}, nil
	x := judge.FaultExcuser{Judge: u.judge, Version: version, Key: key, In: &draft}
	explained := slices.DeleteFunc(u.loss.suspects(in), func(seq uint64) bool { return !x.ExplainsStep(seq) })
	if len(explained) == 0 || len(undone.Commit.Steps) == 0 {
		return
	}
	if first := in.History.At(explained[0]); first.Verdict != typesv1.Verdict_VERDICT_OK {
		undone.BackTo = []string{first.T.From}
	}
	missingStep.Undone, missingStep.Until = undone, x.Since(in.History.LatestOf(explained))
	u.add(rec, missingStep)
}

// leftByOthers guesses the steps of an outbox whose actions are unknown: those that no other reporter has lately taken in the instance.
func (u lostCommitHandler) leftByOthers(version *judge.SpecVersionState, in *judge.Instance) (steps []*typesv1.UndoneStep) {
	all, taken := in.Rounds.All(), map[string]bool{}
	for _, seq := range in.History.UpTo(in.Latest(), rounds.Exact) {
		if !u.loss.hasSent(all, seq) {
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

// recordUnreadBeginning marks an identifier whose held steps may lack their beginning, and the steps after that.
func (u lostCommitHandler) recordUnreadBeginning(key Key) {
	missingStep := u.loss.missingStepForUnread(func(string) bool { return true })
	missingStep.Specs = slices.Clone(u.loss.specs)
	waits := false
	for _, st := range u.shard.heldBy(key).all() {
		if u.loss.mayHaveBegun(st) {
			waits, missingStep.Until = true, max(missingStep.Until, st.happened())
		}
	}
	if !waits {
		return
	}
	u.recordStep(&statev1.Step{Key: key.Proto(), Action: spec.Initialisation, Specs: u.loss.specs}, missingstep.LostCommit, u.entry.Now)
	if rec := u.shard.loadRecord(key); rec != nil && len(rec.MissingBeforeInit) > 0 && len(missingStep.Undone.Commit.Steps) > 0 {
		rec.MissingBeforeInit = rec.MissingBeforeInit.With(missingStep).Bounded(func() []int64 { return nil })
		u.shard.storeRecord(rec)
	}
}

// This file marks the stored steps whose commits a database has lost. See "Lost commits" in doc.go.

// commitLoss is a loss, for a caller that may write some specifications.
type commitLoss struct {
	*typesv1.CommitLoss
	specs machine.SpecScope
}

// covers reports whether a step has come in a round that was lost.
func (l commitLoss) covers(d rounds.Delivery) bool {
	return d.Outbox == l.GetOutbox() && l.GetKeptRound() < d.Round && d.Round <= l.GetLastRound()
}

// coversHeld is covers for a held step that is not marked yet.
func (l commitLoss) coversHeld(st heldStep) bool {
	isMarked := st.cmd.GetObservation().GetUndoneBy() != nil
	return l.covers(deliveryOf(st.cmd, 0)) && !isMarked && scopeOf(st.cmd).Within(l.specs)
}

// began returns the time of the last round that was kept.
func (l commitLoss) began() int64 { return int64(l.GetKeptRound()) * int64(time.Millisecond) }

// commit returns the part of a mark that users see.
func (l commitLoss) commit(steps []*typesv1.UndoneStep) *typesv1.LostCommit {
	return &typesv1.LostCommit{
		Source: strings.Clone(l.GetSource()), Time: timestamppb.New(time.Unix(0, l.GetTime())),
		Steps: missingstep.BoundedUndone(steps), Inferred: l.GetUnread() != nil,
	}
}

// hasMade reports whether a mark is for this loss.
func (l commitLoss) hasMade(m *statev1.MissingStep) bool {
	c := m.GetUndone().GetCommit()
	return c != nil && c.Source == l.GetSource() && c.Time.AsTime().UnixNano() == l.GetTime()
}

// A database may lose a payment before its relay reads the row, and after another service has heard of it. The only trace is a shipment
// at that time that looks forbidden. So only those instances are marked whose fault a row of that outbox would explain.

// mayHaveCaused reports whether a step at a time may have followed from a row that was lost unread.
func (l commitLoss) mayHaveCaused(at int64) bool {
	return l.GetUnread().GetFrom() <= at && at <= l.GetUnread().GetUntil()
}

// mayHaveHad reports whether the outbox has rows with an action.
func (l commitLoss) mayHaveHad(action string) bool {
	return slices.Contains(l.GetUnread().GetActions(), action) || slices.Contains(l.GetUnread().GetActions(), "")
}

// hasInferred reports whether recordUnread has made a mark for this loss.
func (l commitLoss) hasInferred(m *statev1.MissingStep) bool {
	return l.hasMade(m) && m.Undone.Commit.Inferred
}

// suspects returns the steps of other reporters that are at fault, and may have followed from a row that was lost unread.
func (l commitLoss) suspects(in *judge.Instance) (list []uint64) {
	for seq := max(in.History.First, 2); in.History.Has(seq); seq++ {
		st := in.History.At(seq)
		atFault := st.Verdict != typesv1.Verdict_VERDICT_OK || st.Broken() || in.Run.ProvedBy(seq) != nil
		if atFault && l.mayHaveCaused(st.TimelineStep(seq, 0).NotAfter) && !l.hasSent(in.Rounds.All(), seq) {
			list = append(list, seq)
		}
	}
	return list
}

func (l commitLoss) hasSent(all []rounds.Delivery, seq uint64) bool {
	return slices.ContainsFunc(all, func(d rounds.Delivery) bool { return d.Seq == seq && d.Outbox == l.GetOutbox() })
}

// mayHaveBegun reports whether a held step may wait for a beginning that was lost unread.
func (l commitLoss) mayHaveBegun(st heldStep) bool {
	isOwn := deliveryOf(st.cmd, 0).Outbox == l.GetOutbox()
	return !isOwn && l.mayHaveHad(spec.Initialisation) && l.mayHaveCaused(st.happened())
}

// missingStepForUnread returns the mark for the unread rows with some of the outbox's actions.
func (l commitLoss) missingStepForUnread(fits func(action string) bool) *statev1.MissingStep {
	from := l.GetUnread().GetFrom()
	missingStep := &statev1.MissingStep{Reason: missingstep.LostCommit, Actions: []string{missingstep.NoStep}, From: from, Until: from, EventTime: from}
	var steps []*typesv1.UndoneStep
	for _, action := range l.GetUnread().GetActions() {
		if action == "" || action != spec.Initialisation && fits(action) {
			missingStep.Actions, steps = append(missingStep.Actions, action), append(steps, &typesv1.UndoneStep{Action: action})
		}
	}
	if l.mayHaveHad("") {
		missingStep.Actions = nil
	}
	missingStep.Undone = &statev1.Undone{Commit: l.commit(steps), Since: from}
	return missingStep
}

const (
	// lossPage is how many instances of a specification one page looks at.
	lossPage = 1000
	// lossSkew is how far the clock of a shard may be behind those that have dated a loss.
	lossSkew = 5 * time.Minute
)

// LossSearch finds the commands that apply a loss of commits to a shard. It holds the lock of its shard only briefly.
type LossSearch struct {
	shard     *Shard
	namespace string
	loss      commitLoss
}

// SearchLoss returns the search among some specifications of a namespace. None means all.
func (s *Shard) SearchLoss(namespace string, specs []string, loss *typesv1.CommitLoss) LossSearch {
	return LossSearch{s, namespace, commitLoss{loss, specs}}
}

// Keep returns the command that exempts the step of a row from the loss, or nil if none is needed.
func (x LossSearch) Keep(id, requestID string) (cmd *statev1.Command) {
	key := Key{Namespace: x.namespace, ID: id}
	x.shard.withReadLock(func() {
		if x.shard.checkOwned(key) == nil && (x.concerns(x.shard.records.Peek(key)) || x.concernsHeld(x.shard.heldBy(key))) {
			cmd = x.command(key, requestID)
		}
	})
	return cmd
}

// Page returns the commands for the identifiers after one. Unless last is empty, the search must go on after it.
func (x LossSearch) Page(after string) (cmds []*statev1.Command, last string) {
	specs := x.loss.specs
	if len(specs) == 0 {
		specs = machine.SpecScope{""}
	}
	for _, name := range specs {
		q := instanceSearch{namespace: x.namespace, spec: name, only: Only{Since: x.since()}, after: recordstore.ListCursor{ID: after}, limit: lossPage}
		var cutAt *recordstore.ListCursor
		end, more := x.shard.find(q, func(hits []searchHit) {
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
				if rec != nil && recordstore.HasSegments(rec) { // find has counted only the head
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

// Held returns the commands for the identifiers with held steps. Apply them first, since such a step may be stored at any time.
func (x LossSearch) Held() (cmds []*statev1.Command) {
	x.shard.withReadLock(func() {
		x.shard.held.Ascend(&heldSteps{key: Key{Namespace: x.namespace}}, func(h *heldSteps) bool {
			if h.key.Namespace == x.namespace && x.concernsHeld(h) {
				cmds = append(cmds, x.command(h.key, ""))
			}
			return h.key.Namespace == x.namespace
		})
	})
	return cmds
}

// since returns a time before all steps in question were stored. A round tells nothing if a clock has been far ahead.
func (x LossSearch) since() time.Time {
	if unread := x.loss.GetUnread(); unread != nil {
		return time.Unix(0, unread.GetFrom()).Add(-lossSkew)
	}
	if x.loss.began() > x.loss.GetTime() {
		return time.Time{}
	}
	return time.Unix(0, x.loss.began()).Add(-lossSkew)
}

func (x LossSearch) concerns(rec *judge.InstanceRecord) bool {
	switch in := rec.Instance(); {
	case in == nil:
		return false
	case x.loss.GetUnread() != nil:
		return len(x.loss.suspects(in)) > 0
	default:
		return slices.ContainsFunc(in.Rounds.All(), x.loss.covers)
	}
}

func (x LossSearch) concernsHeld(h *heldSteps) bool {
	if x.loss.GetUnread() != nil {
		return slices.ContainsFunc(h.all(), x.loss.mayHaveBegun)
	}
	return slices.ContainsFunc(h.all(), x.loss.coversHeld)
}

func (x LossSearch) command(key Key, kept string) *statev1.Command {
	missingStep := &statev1.MarkLostCommit{Key: key.Proto(), Loss: x.loss.CommitLoss, Kept: kept, Specs: x.loss.specs}
	return &statev1.Command{Kind: &statev1.Command_MarkLostCommit{MarkLostCommit: missingStep}}
}
