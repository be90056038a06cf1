package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rows"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// InstanceView is an instance as it was at one applied index.
type InstanceView struct {
	Key         Key
	Incarnation uint64
	Spec        SpecKey
	Meta        map[string]string
	CreatedAt   time.Time
	UpdatedAt   time.Time
	Seq         uint64
	State       string
	OffModel    bool
	Adopted     bool
	Awaiting    uint32
	// EventTime is that of the last step, zero if it has none.
	EventTime time.Time
	// FirstKept is the lowest sequence number in the history.
	FirstKept uint64
	// Deadline is the time by which the next step must arrive, zero if there is no deadline. TimedOut is set
	// once the deadline has passed and the shard has reported it.
	Deadline time.Time
	TimedOut bool
	// PruneAt is when the instance can be pruned, zero if it cannot be pruned in its current state.
	PruneAt time.Time
	// RunViolation is set once the run of the instance violates the specification.
	RunViolation *typesv1.RunViolation
	// Held has the steps that wait for the steps that they follow from, in the order in which they arrived.
	Held []*HeldView
	// Lost has the held steps that could not be applied; see Shard.Lost.
	Lost []*statev1.LostStepRecord
	// Conformance is the worst conformance of the steps, also of those that are held.
	Conformance string
	// OrderUnknown is set if the instance deviates by its event times, but these prove no order; see PossibleDeviations.
	OrderUnknown bool
	// LacksStep is set if the instance is not fully checked, since a step is missing or came too late; see MissingSteps.
	LacksStep bool
	// StateUnknown is set while a missing step may have led the instance to another state than State.
	StateUnknown bool
	missing      missingstep.Steps
	held         *heldSteps
	// unproved are as they are stored. resynced is that of the Possibilities.
	unproved possible.List
	resynced bool
	// latest is the step that happened last, timedOut the last step whose timeout was reported.
	latest       uint64
	timedOut     uint64
	history      judge.StepHistory
	run          *judge.RunState
	rules        *statev1.RuleState
	spec         *judge.SpecVersionState
	versionSpans judge.VersionSpans
	positions    *judge.SourcePositions
	rows         rows.Keys
	deviations   *statev1.Involvements
	// weight is set in the view of a Candidate.
	weight
}

// Step returns the step with the sequence number, if it is kept.
func (v *InstanceView) Step(seq uint64) (StepView, bool) {
	if !v.history.Has(seq) {
		return StepView{}, false
	}
	st := v.history.At(seq)
	s := StepView{Seq: seq, From: st.T.From, Action: st.T.Action, State: st.T.To, Kind: typesv1.StepKind(st.Kind), Time: time.Unix(0, st.Time), Verdict: st.Verdict, TimedOut: st.TimedOut || seq == v.timedOut}
	version, run := v.versionSpans.At(seq, v.spec, v.run)
	s.Outcome, s.Judgement = version.OutcomeAt(&v.history, run, seq)
	version.AddFindings(&s.Outcome, st, v.Key.ID, v.versionSpans)
	s.RunViolation, s.Allowed = version.ViolationMessage(run.ProvedBy(seq)), s.Conformance == conformance.New
	s.EventTime, s.Data = judge.EventTime(st.EventTime), st.Data
	s.Stamp = st.Stamp
	s.Place, s.Late, s.ToldTwice = v.history.Rank(seq), st.Late(), st.HasFlag(judge.ReportedTwice)
	if own := v.unproved.At(seq); len(own) > 0 {
		s.possible = new(own.InWords(v.Spec.Name))
	}
	if r := st.Extra; r.GetRevisedTime() != 0 {
		s.Revision = &typesv1.Revision{Time: timestamppb.New(time.Unix(0, r.RevisedTime)), Conformance: r.FirstConformance, Transition: r.FirstTransition, BrokenRules: r.FirstBrokenRules}
	}
	return s, true
}

// InOrder returns the sequence numbers of the kept steps in the order in which they happened, without those that are set aside.
// If the history has dropped a step that happened after a kept one, the list begins after the dropped step.
func (v *InstanceView) InOrder() []uint64 { return v.history.UpTo(v.latest, v.history.Len()) }

// StepView is one step of a history.
type StepView struct {
	Seq                 uint64
	From, Action, State string
	Kind                typesv1.StepKind
	Time                time.Time
	// EventTime is zero when the caller gave none.
	EventTime time.Time
	Data      rules.Data
	// Stamp says where the step came from.
	Stamp provenance.Stamp
	Outcome
	// TimedOut is set if the next step did not come in time.
	TimedOut  bool
	Verdict   typesv1.Verdict
	Judgement *typesv1.Judgement
	// RunViolation is set when the step proves that the run of the instance violates the specification.
	RunViolation *typesv1.RunViolation
	// Allowed is set when the model did not know the step, but the specification allows it.
	Allowed bool
	// Place is that of the step in the order in which the steps happened. Seq is the order in which they arrived.
	Place uint64
	// Late is set if the step arrived after one that happened later, ToldTwice if both a program and a source have told of it.
	Late, ToldTwice bool
	// Revision is nil unless the step was judged again, with another result.
	Revision *typesv1.Revision
	// possible is a pointer so that views can be compared.
	possible *[]*typesv1.PossibleDeviation
}

// PossibleDeviations lists those of the instance that name the step, in words.
func (s StepView) PossibleDeviations() []*typesv1.PossibleDeviation {
	if s.possible == nil {
		return nil
	}
	return *s.possible
}

// HeldView is a step that is stored and waits for the steps that it follows from.
type HeldView struct {
	RequestID string
	// Action is empty when the step names only its state. State is empty when the specification decides where the action leads.
	Action, State string
	// WaitsFor has the request ids that have not arrived.
	WaitsFor []string
	Time     time.Time
	// EventTime is zero when the caller gave none.
	EventTime time.Time
	Data      rules.Data
	// Stamp says where the step came from.
	Stamp provenance.Stamp
	// Until is when the hold ends. The step then gets a sequence number even if requests in WaitsFor have not
	// arrived. But the shard reports the step as lost if the identifier has no instance by then, if the step belongs
	// to an instance that no longer exists, or if the shard refuses the step.
	Until time.Time
}

// Frontier returns where in the specification an instance may be, and whether the machine began to follow it in
// the middle of its life. followed is false if the machine does not follow the instance.
func (v *InstanceView) Frontier() (f model.Frontier, anywhere, followed bool) {
	if v.run == nil {
		return model.Frontier{}, false, false
	}
	return v.run.At, v.run.Anywhere, true
}

// Rules names the rules that a step of the instance broke, whose deadline it missed, and that could not be checked.
func (v *InstanceView) Rules() (broken, overdue, unchecked []string) {
	if v.rules == nil {
		return nil, nil, nil
	}
	set, late := v.spec.RuleSet, v.rules.Late
	for _, d := range v.rules.Deadlines {
		late |= judge.FlagIf(d.Overdue, 1<<uint(d.Rule))
	}
	return set.Names(v.rules.Broken), set.Names(late), set.Names(v.rules.Unchecked)
}

// Expectation is a deadline of a rule whose step has not come.
type Expectation struct {
	Rule string
	// Key has the values of the fields of per.
	Key []string
	// Seq is the step that opened the deadline.
	Seq      uint64
	Deadline time.Time
	Overdue  bool
}

// Expected lists the deadlines of the rules of the instance, the earliest first.
func (v *InstanceView) Expected() (list []Expectation) {
	for _, d := range v.rules.GetDeadlines() {
		for _, name := range v.spec.RuleSet.Names(1 << uint(d.Rule)) { // none for the timeout of a state
			list = append(list, Expectation{Rule: name, Key: rules.Key(d.Key), Seq: d.Seq, Deadline: time.Unix(0, d.Due), Overdue: d.Overdue})
		}
	}
	slices.SortStableFunc(list, func(a, b Expectation) int { return a.Deadline.Compare(b.Deadline) })
	return list
}

// Overdue reports whether a step has not come whose deadline has passed, by a rule or by a timeout.
func (v *InstanceView) Overdue() bool { return v.TimedOut || judge.AnyOverdue(v.rules) }

// ImpossibleTime reports whether a step has opened or closed a deadline with an event time that cannot be true.
func (v *InstanceView) ImpossibleTime() bool { return v.rules.GetImpossibleSeq() != 0 }

// PossibleDeviations lists the faults of the instance that are not proved, in words.
func (v *InstanceView) PossibleDeviations() []*typesv1.PossibleDeviation {
	return v.unproved.InWords(v.Spec.Name)
}

// MissingStep is a step that an instance lacks.
type MissingStep struct {
	// Action is empty if it is unknown. Reason is that of spexv1.MissingStep.
	Action, Reason string
	// EventTime is zero if it is unknown.
	EventTime time.Time
	// Skipped is that of spexv1.MissingStep.
	Skipped bool
}

// MissingSteps lists the steps that the instance lacks.
func (v *InstanceView) MissingSteps() (list []MissingStep) {
	for _, m := range v.missing {
		if m.Undone != nil { // see LostCommits
			continue
		}
		one := MissingStep{Reason: missingstep.LegacyReason(m.Reason), Skipped: m.Reason == missingstep.Skipped, EventTime: judge.EventTime(m.EventTime)}
		if m.Reason == missingstep.Cause { // the time is that of the step which has named it
			one.EventTime = time.Time{}
		}
		if len(m.Actions) == 1 {
			one.Action = m.Actions[0]
		}
		list = append(list, one)
	}
	return list
}

// LostCommits lists what databases have lost of the instance, the oldest loss first. The caller must not change the messages.
func (v *InstanceView) LostCommits() (list []*typesv1.LostCommit) {
	for _, m := range v.missing.Undoing() {
		list = append(list, m.Undone.Commit)
	}
	for _, st := range v.held.all() {
		if loss := st.cmd.GetObservation().GetUndoneBy(); loss != nil {
			step := &typesv1.UndoneStep{Action: st.cmd.GetAction(), EventTime: timestamppb.New(judge.EventTime(st.cmd.GetEventTime()))}
			list = append(list, commitLoss{CommitLoss: loss}.commit([]*typesv1.UndoneStep{step}))
		}
	}
	return list
}

// Doubt is one reason for which an instance is not fully checked. Its fields are those of spexv1.Doubt.
type Doubt struct{ Kind, Label, Text string }

// NotChecked returns every reason for which the instance is not fully checked. No reader decides that by itself.
func (v *InstanceView) NotChecked() []Doubt {
	return slices.Concat(v.doubtsAboutFaults(), v.doubtsAboutMissingSteps(), v.doubtsAboutRules(), v.doubtsAboutWaiting())
}

func (v *InstanceView) doubtsAboutFaults() (list []Doubt) {
	for _, d := range v.PossibleDeviations() {
		list = append(list, Doubt{"possible_deviation", "possible deviation", possible.Sentence(d) + " " + d.Remedy})
	}
	if v.unproved.Has(possible.Unnamed(ledger.OrderUnknown)) {
		const text = "The order is unknown: the steps are correct in the order shown, but not by their event times, which are too close to trust."
		list = append(list, Doubt{"order_unknown", "order unknown", text})
	}
	return list
}

func (v *InstanceView) doubtsAboutMissingSteps() (list []Doubt) {
	for _, c := range v.LostCommits() {
		list = append(list, Doubt{missingstep.LostCommit, "lost commit", lostCommitInWords(c)})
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
	if v.hadGap() {
		list = append(list, Doubt{"gap", "gap", "Its source had a gap, whose steps were not checked."})
	}
	return list
}

func lostCommitInWords(c *typesv1.LostCommit) string {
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

// hadGap reports whether the instance was resynchronised. Below feature.Resynced, only its history tells.
func (v *InstanceView) hadGap() bool { return v.resynced || v.history.LastWith(judge.FeatureGap) != 0 }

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

// Links returns the identifiers of the related instances, the oldest first. more is set if there have been others.
func (v *InstanceView) Links() (links []string, more bool) {
	return slices.Clone(v.rows.Record.GetLinks()), v.rows.Record.GetMoreLinks()
}

// Positions returns the last position of each source, the newest at the end.
func (v *InstanceView) Positions() (list []*typesv1.Position) {
	for _, p := range v.positions.All() {
		list = append(list, p.Proto())
	}
	return list
}

// PositionTimes returns when each of the Positions was read.
func (v *InstanceView) PositionTimes() (list []time.Time) {
	for _, p := range v.positions.All() {
		list = append(list, time.Unix(0, p.Time))
	}
	return list
}

// Story returns what a diagnosis reads of the instance. Unlike Step, it puts nothing into words.
func (v *InstanceView) Story() impact.Story {
	order := v.InOrder()
	story := impact.Story{Meta: v.Meta, Involved: v.deviations, Steps: make([]impact.Step, len(order))}
	story.Retention = int64(v.spec.Definition.GetPruneTimeout().AsDuration())
	story.Rules = v.spec.RuleSet
	for i, seq := range order {
		st := v.history.At(seq)
		story.Steps[i] = impact.Step{
			Transition: *st.T, Seq: seq, Happened: st.TimelineStep(seq, 0).Time, Stored: st.Time, Data: st.Data, Stamp: st.Stamp, Causes: st.Extra.GetCauses(),
			Inferred: st.Kind == judge.StepInferred, Adopted: st.Kind == judge.StepAdopted,
		}
	}
	return story
}

// RowStory is Story for an instance whose steps encode rows, and empty for any other. whole reports whether the story has every
// step with an action since the instance began.
func (v *InstanceView) RowStory() (story impact.Story, whole func(action string) bool) {
	if v.spec.RuleSet.Encoding() == nil {
		return impact.Story{}, nil
	}
	isCut := v.Adopted || v.FirstKept > 1 || len(v.versionSpans) > 0 // an earlier version may have had other actions
	lacksSteps := v.LacksStep || len(v.Lost) > 0 || len(v.Held) > 0
	unrecorded := v.rows.Unrecorded()
	return v.Story(), func(action string) bool { return !isCut && !lacksSteps && !slices.Contains(unrecorded, action) }
}
