package fsm

import (
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rounds"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// This file marks the stored steps whose commits a database has lost. See "Lost commits" in doc.go.

// commitLoss is a loss, for a caller that may write some specifications.
type commitLoss struct {
	*typesv1.CommitLoss
	specs specScope
}

// covers reports whether a step has come in a round that was lost.
func (l commitLoss) covers(d rounds.Delivery) bool {
	return d.Outbox == l.GetOutbox() && l.GetKeptRound() < d.Round && d.Round <= l.GetLastRound()
}

// coversHeld is covers for a held step that is not marked yet.
func (l commitLoss) coversHeld(st heldStep) bool {
	isMarked := st.cmd.GetObservation().GetUndoneBy() != nil
	return l.covers(deliveryOf(st.cmd, 0)) && !isMarked && scopeOf(st.cmd).within(l.specs)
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

func deliveryOf(c *statev1.Step, seq uint64) rounds.Delivery {
	r := c.GetObservation().GetReading()
	return rounds.Delivery{Outbox: r.GetOutbox(), Round: r.GetRound(), Seq: seq}
}

// lostCommitHandler applies a loss to the instances of a shard.
type lostCommitHandler struct {
	missingStepRecorder
	loss commitLoss
}

// applyLostCommit applies the command MarkLostCommit.
func (m missingStepRecorder) applyLostCommit(c *statev1.MarkLostCommit) Result {
	if m.entry.level < feature.LostCommits {
		return refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard has not reached feature level %d yet: try again", feature.LostCommits)
	}
	m.shard.extendErasureIfGone(c.GetKey())
	u, key := lostCommitHandler{m, commitLoss{c.GetLoss(), c.GetSpecs()}}, KeyOf(c.GetKey())
	switch rec := m.shard.loadRecord(key); {
	case rec.instance() != nil && !u.loss.specs.has(rec.spec.Name):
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
	if deliveryOf(c, 0).Round == 0 || !stored || m.entry.level < feature.LostCommits {
		return
	}
	rec := m.shard.loadRecord(answer.Ref.Key)
	in := rec.instance()
	if in == nil {
		return
	}
	if answer.Effect == typesv1.Effect_EFFECT_BEGAN && answer.Ref.Seq > 1 {
		in.rounds = in.rounds.With(deliveryOf(c, 1))
	}
	in.rounds = in.rounds.With(deliveryOf(c, answer.Ref.Seq))
	m.shard.storeRecord(rec)
	if loss := c.GetObservation().GetUndoneBy(); loss != nil {
		lostCommitHandler{m, commitLoss{CommitLoss: loss}}.recordStored(rec)
	}
}

// keep moves the step of a row into the last round that was kept. rec may be nil.
func (u lostCommitHandler) keep(key Key, rec *instanceRecord, requestID string) {
	u.editHeld(key, func(held *statev1.Step) {
		if held.GetRequestId() == requestID {
			held.Observation.Reading.Round = u.loss.GetKeptRound()
		}
	})
	in := rec.instance()
	if in == nil {
		return
	}
	e, found := rec.window.Find(requestID)
	stored := found && e.Incarnation == in.incarnation && e.Effect < effectUnchanged
	all := in.rounds.All()
	for i, d := range all {
		isOwn := stored && d.Seq == e.Seq || d.Seq == 1 && in.initRequest == requestID
		if isOwn && u.loss.covers(d) {
			all[i].Round = u.loss.GetKeptRound()
		}
	}
	in.rounds = rounds.Of(all)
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
func (u lostCommitHandler) recordStored(rec *instanceRecord) {
	in := rec.instance()
	if in == nil {
		return
	}
	var lost []uint64
	for _, d := range in.rounds.All() {
		if u.loss.covers(d) {
			lost = append(lost, d.Seq)
		}
	}
	if len(lost) == 0 {
		return
	}
	in.rounds = rounds.Of(slices.DeleteFunc(in.rounds.All(), u.loss.covers))
	mark := u.missingStepFor(in, lost)
	u.forgetVersions(in, mark.Undone.Since)
	u.add(rec, mark)
}

// missingStepFor returns the mark for some steps. It lies just after the last of them.
func (u lostCommitHandler) missingStepFor(in *instance, lost []uint64) *statev1.MissingStep {
	version, h := u.judge.spec(in.spec), &in.history
	undone, last := &statev1.Undone{Since: math.MaxInt64}, int64(0)
	var steps []*typesv1.UndoneStep
	follows := false // the step before was undone too, and has changed the state or followed one that has
	for _, seq := range lost {
		if !h.has(seq) {
			steps = append(steps, &typesv1.UndoneStep{Seq: seq})
			undone.BackTo = version.statesBefore("")
			undone.Since, last = min(undone.Since, u.loss.began()-version.ageLimits.tolerance), max(last, u.loss.began())
			continue
		}
		st := h.at(seq)
		at := st.timelineStep(seq, 0).NotAfter
		steps = append(steps, &typesv1.UndoneStep{Seq: seq, Action: version.repeatedBy(st), EventTime: timestamppb.New(eventTime(st.eventTime))})
		undone.Since, last = min(undone.Since, at), max(last, at)
		if !follows || !slices.Contains(lost, h.before(seq)) {
			back := version.statesWithout(st)
			undone.BackTo, follows = append(undone.BackTo, back...), len(back) > 0
		}
	}
	slices.Sort(undone.BackTo)
	undone.BackTo, undone.Commit = slices.Compact(undone.BackTo), u.loss.commit(steps)
	for _, m := range in.missing.Undoing() { // a restore may go back beyond an earlier loss
		if m.Undone.Commit.Source == u.loss.GetSource() {
			last = max(last, m.From)
		}
	}
	after := last + 1
	return &statev1.MissingStep{Reason: missingstep.LostCommit, Actions: []string{missingstep.NoStep}, From: after, Until: after, EventTime: after, Seq: in.seq, Undone: undone}
}

// statesWithout returns the other states in which an instance may be if a step has not happened.
func (sv *specVersionState) statesWithout(st *step) []string {
	switch {
	case st.kind.afterGap(): // nobody has seen the state before it
		return sv.statesBefore("")
	case sv.repeatedBy(st) == spec.Initialisation:
		return []string{st.t.To}
	case st.verdict != typesv1.Verdict_VERDICT_OK || st.excused(): // the step before it may be late or missing
		return sv.statesBefore(st.t.Action)
	case st.t.From == st.t.To:
		return nil
	case sv.table().HasState(st.t.From):
		return []string{st.t.From}
	}
	return append([]string{st.t.From}, sv.standsFor(st.t.From)...)
}

// statesBefore returns the states that an action can leave, or any action if it is empty.
func (sv *specVersionState) statesBefore(action string) (states []string) {
	for _, t := range sv.definition.GetTransitions() {
		if t.From != t.To && (action == "" || t.Action == action) {
			states = append(states, t.From)
		}
	}
	return states
}

// repeatedBy returns the action of a step. A second beginning is stored as a step into the initial state.
func (sv *specVersionState) repeatedBy(st *step) string {
	if st.t.From == "" || st.kind == stepInferred && st.t.To == sv.definition.GetInitialState() {
		return spec.Initialisation
	}
	return st.t.Action
}

// forgetVersions lets the outbox's steps since a time follow their times, since the database will give their versions to other steps.
func (u lostCommitHandler) forgetVersions(in *instance, since int64) {
	for seq := in.history.first; in.history.has(seq); seq++ {
		st := *in.history.at(seq)
		if st.source == programVersionSource && st.extra.GetOutbox() == u.loss.GetOutbox() && st.timelineStep(seq, 0).NotAfter >= since {
			st.source = 0
			st.setFlag(hasVersion, false)
			in.history.set(seq, st)
		}
	}
}

// add gives an instance a mark, and counts the instance once for the loss.
func (u lostCommitHandler) add(rec *instanceRecord, mark *statev1.MissingStep) {
	in := rec.live
	if !slices.ContainsFunc(in.missing, u.loss.hasMade) {
		key := ledger.OutcomeKey(rec.key.Namespace, rec.spec.Name, ledger.Source(mark.Undone.Commit.Source), ledger.LostCommit)
		u.judge.ledger.CountOne(key, u.entry.now, &statev1.ReportRecord{Time: u.entry.now, Step: StepRef{Key: rec.key, Incarnation: in.incarnation}.Proto()})
	}
	u.excuseBy(rec, u.judge.spec(in.spec), in.missing.With(mark))
}

// hasMade reports whether a mark is for this loss.
func (l commitLoss) hasMade(m *statev1.MissingStep) bool {
	c := m.GetUndone().GetCommit()
	return c != nil && c.Source == l.GetSource() && c.Time.AsTime().UnixNano() == l.GetTime()
}

// isRetake reports whether a row has the request id of an undone step, and was read after the loss. It takes nil.
func isRetake(in *instance, c *statev1.Step, first requests.Request) bool {
	if in == nil || first.Kind != requests.Step || first.Incarnation != in.incarnation {
		return false
	}
	isFirst := func(st *typesv1.UndoneStep) bool { return st.Seq == first.Seq }
	return slices.ContainsFunc(in.missing.Undoing(), func(m *statev1.MissingStep) bool {
		lost := m.Undone.Commit
		return int64(deliveryOf(c, 0).Round) > lost.Time.AsTime().UnixMilli() && slices.ContainsFunc(lost.Steps, isFirst)
	})
}

// othersWentOn reports whether a step may repeat an undone one, and another reporter has changed the state since. That state stays.
func (x faultExcuser) othersWentOn(next *step) bool {
	if next.isDerived() || next.hasFlag(namedState) || x.in.missing.Undone(next.t.Action) == 0 {
		return false
	}
	h := &x.in.history
	for _, seq := range slices.Backward(h.upTo(x.in.latest(), MaxReplayed)) {
		if st := h.at(seq); st.t.From != st.t.To {
			return st.outbox() != next.outbox()
		}
	}
	return false
}

// restsOnUndone reports whether a step is undone, or has followed such a step before the loss was known. Nobody may answer such a step.
func (x faultExcuser) restsOnUndone(seq uint64) bool {
	h := &x.in.history
	return slices.ContainsFunc(x.in.missing.Undoing(), func(m *statev1.MissingStep) bool {
		if !h.has(seq) {
			return slices.ContainsFunc(m.Undone.Commit.Steps, func(st *typesv1.UndoneStep) bool { return st.Seq <= seq && seq <= m.Seq })
		}
		at := h.at(seq).timelineStep(seq, 0).NotAfter
		isNewRow := seq > m.Seq && (missingstep.Steps{m}).Undone(x.version.repeatedBy(h.at(seq))) > 0
		return m.Undone.Since <= at && at <= m.Undone.Commit.Time.AsTime().UnixNano() && !isNewRow
	})
}

// wasMetBeforeRetake reports whether the step that has opened a deadline repeats an undone one, which another service has answered.
func (x faultExcuser) wasMetBeforeRetake(f *typesv1.Finding) bool {
	h, expected := &x.in.history, x.version.ruleSet.Expects(f.Rule)
	return h.has(f.Seq) && slices.ContainsFunc(x.in.missing.Undoing(), func(m *statev1.MissingStep) bool {
		action, marks := h.at(f.Seq).t.Action, missingstep.Steps{m}
		left, answered := marks.Undone(action)+marks.Undone(""), false
		for seq := h.before(f.Seq); left > 0 && x.since(seq) >= m.Undone.Since; seq = h.before(seq) {
			taken := h.at(seq).t.Action
			answered = answered || slices.Contains(expected, taken) && marks.Undone(taken) == 0
			if taken == action && x.since(seq) >= m.From {
				left--
			}
		}
		return left > 0 && answered
	})
}

// LostCommits lists what databases have lost of the instance, the oldest loss first. The caller must not change the messages.
func (v *InstanceView) LostCommits() (list []*typesv1.LostCommit) {
	for _, m := range v.missing.Undoing() {
		list = append(list, m.Undone.Commit)
	}
	for _, st := range v.held.all() {
		if loss := st.cmd.GetObservation().GetUndoneBy(); loss != nil {
			step := &typesv1.UndoneStep{Action: st.cmd.GetAction(), EventTime: timestamppb.New(eventTime(st.cmd.GetEventTime()))}
			list = append(list, commitLoss{CommitLoss: loss}.commit([]*typesv1.UndoneStep{step}))
		}
	}
	return list
}
