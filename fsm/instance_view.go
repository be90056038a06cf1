package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// InstanceView is a live instance as it was at one applied log index. Later log entries do not change it, and its methods need neither the
// shard's lock nor its store. The caller must not change it. A view may be read with only some of its steps (Shard.InstanceWith), and must
// then not be asked for the others.
//
// For example, an order begins, then pack arrives, and then pay, which happened before pack. Its view has Seq 3 and the State packed.
// InOrder returns 1, 3, 2, and Step(3) describes pay, with the rank (Place) 2 and Late set.
type InstanceView struct {
	Key         machine.Key
	Incarnation uint64
	Spec        machine.SpecKey
	Meta        map[string]string
	CreatedAt   time.Time
	// UpdatedAt is when the last step was stored, and Seq is the sequence number of that step.
	UpdatedAt time.Time
	Seq       uint64
	State     string
	// OffModel is set once a step has deviated from the model.
	OffModel bool
	// Adopted is set if Spex first saw the instance in the middle of its life.
	Adopted bool
	// Awaiting counts the steps that have no verdict yet.
	Awaiting uint32
	// EventTime is the event time of the step that happened last, zero if that step has none.
	EventTime time.Time
	// FirstKept is the lowest sequence number that is still in the history, which drops its oldest steps when it is full.
	FirstKept uint64
	// Deadline is the time by which the next step must arrive, zero if there is no deadline. TimedOut is set
	// once the deadline has passed and the shard has reported it.
	Deadline time.Time
	TimedOut bool
	// PruneAt is when the instance can be pruned, zero if it cannot be pruned in its current state.
	PruneAt time.Time
	// RunViolation is set once the run of the instance violates the specification.
	RunViolation *typesv1.RunViolation
	// Held has the steps that wait for their causes, in the order in which they arrived.
	Held []*HeldView
	// Lost has the held steps that the shard had to give up, since it could not apply them, the oldest first. Shard.Lost lists them too.
	Lost []*statev1.LostStepRecord
	// Conformance is the worst conformance of the steps, also of those that are held.
	Conformance string
	// OrderUnknown is set if the steps deviate in the order of their event times, but these times are too close to prove that order.
	// PossibleDeviations has the details.
	OrderUnknown bool
	// LacksStep is set if the instance is not fully checked, since a step is missing or came too late; see MissingSteps.
	LacksStep bool
	// StateUnknown is set while a missing step may have led the instance to another state than State.
	StateUnknown bool
	// missing says which steps are known to have happened but are not stored. held has the steps that wait for their causes, or is nil.
	missing missingstep.Steps
	held    *heldSteps
	// possibleDeviations has the possible deviations in their stored form, without the explanations that readers get.
	possibleDeviations possible.List
	// resynced is set if the instance is known to have had a resync after a gap of its source.
	resynced bool
	// unplaced is set if a step came too late to get its rank, and was judged at the end of the history.
	unplaced bool
	// latestSeq is the step that happened last, and timedOutSeq the last step whose timeout was reported.
	latestSeq   uint64
	timedOutSeq uint64
	history     judge.StepHistory
	// run is where the instance may be in its specification, or nil if the judge does not follow it there. rules is what the rules remember
	// of the instance, such as totals and deadlines. It may be nil too.
	run   *judge.RunState
	rules *statev1.RuleState
	// version is the present version of the instance. After a migration, versionSpans says which version has judged which steps.
	version      *judge.SpecVersionState
	versionSpans judge.VersionSpans
	positions    *positions.SourcePositions
	// rows has the keys of the database rows that belong to the instance, and the ids of the instances that its steps name as related.
	rows       judge.RowKeys
	deviations *statev1.Involvements
	// viewMemoryBytes is the memory that the view holds, in bytes. It is set only if a search for instances has made the view (see Candidate).
	viewMemoryBytes
}

// Step returns the step with a sequence number, with its verdict and explanations. It returns false if the history does not have the step.
func (v *InstanceView) Step(seq uint64) (StepView, bool) {
	if !v.history.Has(seq) {
		return StepView{}, false
	}
	st := v.history.At(seq)
	s := StepView{
		Seq:      seq,
		From:     st.T.From,
		Action:   st.T.Action,
		State:    st.T.To,
		Kind:     typesv1.StepKind(st.Kind),
		Time:     time.Unix(0, st.Time),
		Verdict:  st.Verdict,
		TimedOut: st.TimedOut || seq == v.timedOutSeq,
	}
	version, run := v.versionSpans.At(seq, v.version, v.run)
	s.Outcome, s.Judgement = version.OutcomeAt(&v.history, run, seq)
	version.AddFindings(&s.Outcome, st, v.Key.ID, v.versionSpans)
	s.RunViolation, s.Allowed = version.ViolationMessage(run.ViolationProvedBy(seq)), s.Conformance == conformance.New
	s.EventTime, s.Data = judge.EventTime(st.EventTime), st.Data
	s.Stamp, s.Doubt = st.Stamp, doubtAboutTime(st, seq, v.rules.GetImpossibleSeq(), v.unplaced)
	s.Place, s.Late, s.ToldTwice = v.history.Rank(seq), st.Late(), st.HasFlag(judge.ReportedTwice)
	if own := v.possibleDeviations.At(seq); len(own) > 0 {
		s.possible = new(v.possibleInWords(own, func(*possible.Deviation) uint64 { return seq }))
	}
	if r := st.Extra; r.GetRevisedTime() != 0 {
		s.Revision = &typesv1.Revision{
			Time:        timestamppb.New(time.Unix(0, r.RevisedTime)),
			Conformance: r.FirstConformance,
			Transition:  r.FirstTransition,
			BrokenRules: r.FirstBrokenRules,
		}
	}
	return s, true
}

// InOrder returns the sequence numbers of the history's steps in the order in which they happened. It leaves out the steps of which a late
// step has shown that they did not happen. If the history has dropped a step that happened after a kept one, the list begins after the
// dropped step.
func (v *InstanceView) InOrder() []uint64 { return v.history.UpTo(v.latestSeq, v.history.Len()) }

// StepView is one step of an instance's history as readers get it: its transition, times, data and verdict.
type StepView struct {
	Seq                 uint64
	From, Action, State string
	Kind                typesv1.StepKind
	// Time is when the step was stored.
	Time time.Time
	// EventTime is zero when the caller gave none.
	EventTime time.Time
	Data      rules.Data
	// Stamp says where the step came from, such as its sender and the sender's release.
	Stamp provenance.Stamp
	judge.Outcome
	// Doubt says why the step is not fully checked, beyond what its findings and possible deviations say. It is empty if there is no such reason.
	Doubt string
	// TimedOut is set if the step after this one did not come within the timeout.
	TimedOut  bool
	Verdict   typesv1.Verdict
	Judgement *typesv1.Judgement
	// RunViolation is set when the step proves that the run of the instance violates the specification.
	RunViolation *typesv1.RunViolation
	// Allowed is set when the model did not know the step, but the specification allows it.
	Allowed bool
	// Place is the rank of the step in the order in which the steps happened. Seq is its number in the order in which they arrived.
	Place uint64
	// Late is set if the step arrived after one that happened later, ToldTwice if both a program and a source have told of it.
	Late, ToldTwice bool
	// Revision has the step's first verdict, if it was judged again with another result, as after a late step. Otherwise it is nil.
	Revision *typesv1.Revision
	// possible has the possible deviations that name the step, or is nil. It is a pointer so that StepView stays comparable.
	possible *[]*typesv1.PossibleDeviation
}

// PossibleDeviations lists the possible deviations of the instance that name this step, with their explanations.
func (s StepView) PossibleDeviations() []*typesv1.PossibleDeviation {
	if s.possible == nil {
		return nil
	}
	return *s.possible
}

// HeldView describes a held step: the shard has stored it, but it waits for its causes, or for its instance to begin.
type HeldView struct {
	RequestID string
	// Action is empty when the step names only its state. State is empty when the specification decides where the action leads.
	Action, State string
	// WaitsFor has the request ids of the causes that have not arrived.
	WaitsFor []string
	// Time is when the step arrived.
	Time time.Time
	// EventTime is zero when the caller gave none.
	EventTime time.Time
	Data      rules.Data
	// Stamp says where the step came from, such as its sender and the sender's release.
	Stamp provenance.Stamp
	// Until is when the step stops waiting. It is then applied even if its causes (WaitsFor) have not arrived. But the shard reports the
	// step as lost if the identifier has no instance by then, if the step belongs to an instance that no longer exists, or if the shard
	// refuses the step.
	Until time.Time
}

// Frontier returns the nodes of the specification at which the instance may be. The result anywhere is set if the judge once had to assume
// that it may be at any node, as after a resync, or when it began to follow the instance in the middle of its life. The result followed is
// false if the judge does not follow the instance through the specification at all.
func (v *InstanceView) Frontier() (f model.Frontier, anywhere, followed bool) {
	if v.run == nil {
		return model.Frontier{}, false, false
	}
	return v.run.Frontier, v.run.Anywhere, true
}

// Rules returns the names of the rules that the instance has broken, of those whose deadline it has missed, and of those that could not be
// checked for it.
func (v *InstanceView) Rules() (broken, overdue, unchecked []string) {
	if v.rules == nil {
		return nil, nil, nil
	}
	set, late := v.version.RuleSet, v.rules.Late
	for _, d := range v.rules.Deadlines {
		late |= judge.FlagIf(d.Overdue, 1<<uint(d.Rule))
	}
	return set.Names(v.rules.Broken), set.Names(late), set.Names(v.rules.Unchecked)
}

// Expectation is an open deadline of a rule: the instance has yet to take the step that the rule expects.
type Expectation struct {
	Rule string
	// Key has the values of the fields that the rule lists under "per". The rule keeps one deadline for each such key.
	Key []string
	// Seq is the step that opened the deadline.
	Seq      uint64
	Deadline time.Time
	Overdue  bool
}

// Expected lists the deadlines of the rules of the instance, the earliest first.
func (v *InstanceView) Expected() (list []Expectation) {
	for _, d := range v.rules.GetDeadlines() {
		for _, name := range v.version.RuleSet.Names(1 << uint(d.Rule)) { // no name if the deadline is the timeout of a state
			list = append(list, Expectation{Rule: name, Key: rules.Key(d.Key), Seq: d.Seq, Deadline: time.Unix(0, d.Due), Overdue: d.Overdue})
		}
	}
	slices.SortStableFunc(list, func(a, b Expectation) int { return a.Deadline.Compare(b.Deadline) })
	return list
}

// Overdue reports whether the instance still waits for a step after its deadline, which a rule or a timeout has set.
func (v *InstanceView) Overdue() bool { return v.TimedOut || judge.AnyOverdue(v.rules) }

// ImpossibleTime reports whether a step has opened or closed a deadline with an event time that cannot be true.
func (v *InstanceView) ImpossibleTime() bool { return v.rules.GetImpossibleSeq() != 0 }

// PossibleDeviations lists the faults of the instance that another order or a missing step would explain, with their explanations.
func (v *InstanceView) PossibleDeviations() []*typesv1.PossibleDeviation {
	return v.possibleInWords(v.possibleDeviations, possible.Newest)
}

// possibleInWords returns possible deviations of the instance as readers get them. stepOf chooses the step whose fault each explains.
func (v *InstanceView) possibleInWords(stored possible.List, stepOf func(*possible.Deviation) uint64) (list []*typesv1.PossibleDeviation) {
	for _, d := range stored.Named() {
		words, seq := possible.InWords(v.Spec.Name, d), stepOf(d)
		judgedBy, _ := v.versionSpans.At(seq, v.version, nil)
		words.Explanation = judge.ExplainPossible(d, v.Key.ID, seq, judgedBy.Key.Version, v.versionNumbered).Explanation
		list = append(list, words)
	}
	return list
}

// versionNumbered returns the instance's present or earlier version with a number, or nil if the instance does not remember it.
func (v *InstanceView) versionNumbered(number uint64) *judge.SpecVersionState {
	if number == v.Spec.Version {
		return v.version
	}
	for _, span := range v.versionSpans {
		if span.Spec.Key.Version == number {
			return span.Spec
		}
	}
	return nil
}

// MissingStep is a step that has happened, but that the history of its instance lacks.
type MissingStep struct {
	// Action is empty if it is unknown. Reason says why the step is missing, such as "refused", "dropped", "too_late" or "restore".
	Action, Reason string
	// EventTime is zero if it is unknown.
	EventTime time.Time
	// Skipped is set if the step was in a record of a source that spex ingest could not map. Reason is then "dropped".
	Skipped bool
}

// MissingSteps lists the steps that are known to have happened, but are not in the history. It leaves out the steps that a database has
// lost in a failover, which LostCommits lists.
func (v *InstanceView) MissingSteps() (list []MissingStep) {
	for _, m := range v.missing {
		if m.Undone != nil && m.Reason == missingstep.LostCommit { // stands for commits that a database has lost; see LostCommits
			continue
		}
		one := MissingStep{Reason: missingstep.LegacyReason(m.Reason), Skipped: m.Reason == missingstep.Skipped, EventTime: judge.EventTime(m.EventTime)}
		if m.Reason == missingstep.Cause { // a cause that never came: its stored time is that of the step that waited for it
			one.EventTime = time.Time{}
		}
		if len(m.Actions) == 1 && missingstep.NamesAction(m) {
			one.Action = m.Actions[0]
		}
		list = append(list, one)
	}
	return list
}

// LostCommits lists the steps of the instance whose commits the database of an outbox has lost, with one element for each failover, the
// oldest first. The caller must not change the messages.
func (v *InstanceView) LostCommits() (list []*typesv1.LostCommit) {
	for _, m := range v.missing.Undoing() {
		if m.Reason == missingstep.LostCommit {
			list = append(list, m.Undone.Commit)
		}
	}
	for _, st := range v.held.all() {
		if loss := st.cmd.GetObservation().GetUndoneBy(); loss != nil {
			step := &typesv1.UndoneStep{Action: st.cmd.GetAction(), EventTime: timestamppb.New(judge.EventTime(st.cmd.GetEventTime()))}
			list = append(list, lostOutboxCommits{CommitLoss: loss}.describe([]*typesv1.UndoneStep{step}))
		}
	}
	return list
}

// Doubt is one reason for which an instance is not fully checked. Kind names the reason for programs, such as "lacks_step". Label says it
// in a few words, for a table, and Text in a sentence or more.
type Doubt struct{ Kind, Label, Text string }

// NotChecked returns every reason for which the instance is not fully checked. All code that shows an instance uses it, so that the answers
// agree.
func (v *InstanceView) NotChecked() []Doubt {
	return slices.Concat(v.doubtsAboutFaults(), v.doubtsAboutMissingSteps(), v.doubtsAboutRules(), v.doubtsAboutWaiting())
}

// doubtsAboutFaults returns a reason why the instance is not fully checked for each possible deviation. It adds one if the order of the
// steps is unknown, but no particular fault was stored for that.
func (v *InstanceView) doubtsAboutFaults() (list []Doubt) {
	for _, d := range v.PossibleDeviations() {
		list = append(list, Doubt{"possible_deviation", "possible deviation", possible.Sentence(d) + " " + d.Remedy})
	}
	if v.possibleDeviations.Has(possible.Unnamed(ledger.OrderUnknown)) {
		const text = "The order is unknown: the steps are correct in the order shown, but not by their event times, which are too close to trust."
		list = append(list, Doubt{"order_unknown", "order unknown", text})
	}
	return list
}

// doubtsAboutMissingSteps returns a reason why the instance is not fully checked for each lost commit and each missing step, and one if the
// instance's source had a gap.
func (v *InstanceView) doubtsAboutMissingSteps() (list []Doubt) {
	for _, c := range v.LostCommits() {
		list = append(list, Doubt{missingstep.LostCommit, "lost commit", describeLostCommit(c)})
	}
	missing := v.MissingSteps()
	if v.LacksStep && len(v.missing) == 0 {
		missing = []MissingStep{{Reason: missingstep.TooLate}}
	}
	for _, m := range missing {
		if m.Skipped {
			m.Reason = missingstep.Skipped
		}
		name := "a step"
		if m.Action != "" {
			name = fmt.Sprintf("the step %q", m.Action)
		}
		if !m.EventTime.IsZero() {
			name += " of " + m.EventTime.UTC().Format(time.RFC3339Nano)
		}
		list = append(list, Doubt{"lacks_step", "lacks a step", fmt.Sprintf("It lacks %s, which %s.", name, missingstep.Why(m.Reason))})
	}
	list = slices.Compact(list)
	if v.hadGap() {
		list = append(list, Doubt{"gap", "gap", "Its source had a gap, whose steps were not checked."})
	}
	return list
}

// describeLostCommit returns a sentence that says which steps a database has lost, or may have lost.
func describeLostCommit(c *typesv1.LostCommit) string {
	var names []string
	for _, st := range c.Steps {
		switch st.Action {
		case "":
			names = append(names, "unknown steps")
		case spec.Initialisation:
			names = append(names, "the beginning")
		default:
			names = append(names, strconv.Quote(st.Action))
		}
	}
	when := c.Time.AsTime().Format(time.RFC3339)
	if c.Inferred {
		return fmt.Sprintf("The database of %q may have lost %s before %s, unread by its relay.", c.Source, strings.Join(names, " or "), when)
	}
	return fmt.Sprintf("The database of %q has lost %s before %s.", c.Source, strings.Join(slices.Compact(names), ", "), when)
}

// hadGap reports whether the instance had a resync after a gap of its source. Below feature.Resynced, the instance has no flag for that, so
// the history is searched too.
func (v *InstanceView) hadGap() bool { return v.resynced || v.history.LastWith(judge.PropertyGap) != 0 }

// doubtsAboutRules returns a reason why the instance is not fully checked for each rule that could not be checked, and one for an event
// time that cannot be true.
func (v *InstanceView) doubtsAboutRules() (list []Doubt) {
	_, _, unchecked := v.Rules()
	for _, rule := range unchecked {
		list = append(list, Doubt{"rule_unchecked", "unchecked: " + rule, fmt.Sprintf("Rule %q could not be checked.", rule)})
	}
	if v.ImpossibleTime() {
		text := fmt.Sprintf("Step %d has an event time that cannot be true: check the clock and the time zone of its sender.", v.rules.GetImpossibleSeq())
		list = append(list, Doubt{"impossible_time", "impossible time", text})
	}
	return list
}

// doubtsAboutWaiting returns up to three reasons why the instance is not fully checked: steps are held, held steps could not be applied,
// and steps await their verdict.
func (v *InstanceView) doubtsAboutWaiting() (list []Doubt) {
	add := func(kind string, n int, what, why string) {
		if n > 0 {
			label := wording.Count(n, "step") + " " + what
			list = append(list, Doubt{kind, label, label + ": " + why})
		}
	}
	add("held", len(v.Held), "held", "an earlier step has not arrived.")
	add("lost", len(v.Lost), "lost", "a held step could not be applied.")
	add("pending", int(v.Awaiting), "not judged yet", "a verdict is on its way.")
	return list
}

// Links returns the ids of the other instances that this instance's steps have named as related, the oldest first. more is set if the list
// is incomplete, because it is bounded and has dropped older ids.
func (v *InstanceView) Links() (links []string, more bool) {
	return slices.Clone(v.rows.Record.GetLinks()), v.rows.Record.GetMoreLinks()
}

// Positions returns, for each source, the position of the last record that was read for the instance. The newest comes last.
func (v *InstanceView) Positions() (list []*typesv1.Position) {
	for _, p := range v.positions.All() {
		list = append(list, p.Proto())
	}
	return list
}

// PositionTimes returns when the last record of each source was read for the instance. The sources have the same order as in Positions.
func (v *InstanceView) PositionTimes() (list []time.Time) {
	for _, p := range v.positions.All() {
		list = append(list, time.Unix(0, p.Time))
	}
	return list
}

// Story returns the metadata, steps and deviations of the instance, in the form from which package impact diagnoses a deviation. It is
// cheaper than calling Step for each step, since it builds no explanations.
func (v *InstanceView) Story() impact.Story {
	order := v.InOrder()
	story := impact.Story{Meta: v.Meta, Involved: v.deviations, Steps: make([]impact.Step, len(order))}
	story.Retention = int64(v.version.Definition.GetPruneTimeout().AsDuration())
	story.Rules = v.version.RuleSet
	for i, seq := range order {
		st := v.history.At(seq)
		story.Steps[i] = impact.Step{
			Transition: *st.T, Seq: seq, Happened: st.TimelineStep(seq, 0).Time, Stored: st.Time, Data: st.Data, Stamp: st.Stamp, Causes: st.Extra.GetCauses(),
			Inferred: st.Kind == judge.StepInferred, Adopted: st.Kind == judge.StepAdopted,
		}
	}
	return story
}

// RowStory returns the metadata, steps and deviations of an instance, as Story does, if its actions stand for changes of database rows. The
// function whole then reports whether the story has every step with the given action since the instance began. For any other instance,
// RowStory returns an empty story and nil.
func (v *InstanceView) RowStory() (story impact.Story, whole func(action string) bool) {
	if v.version.RuleSet.Encoding() == nil {
		return impact.Story{}, nil
	}
	isCut := v.Adopted || v.FirstKept > 1 || len(v.versionSpans) > 0 // before a migration, actions may have been different
	lacksSteps := v.LacksStep || len(v.Lost) > 0 || len(v.Held) > 0
	unrecorded := v.rows.Unrecorded()
	return v.Story(), func(action string) bool { return !isCut && !lacksSteps && !slices.Contains(unrecorded, action) }
}
