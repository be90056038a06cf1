package logcheck

import (
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Kind is the kind of a finding.
type Kind string

// The kinds of findings.
const (
	// Forbidden: the specification does not allow the step.
	Forbidden Kind = "forbidden"
	// Broken: the step breaks a rule.
	Broken Kind = "rule_broken"
	// Overdue: the step that a rule expects after this one did not come in time.
	Overdue Kind = "rule_overdue"
	// Timeout: the case stayed too long in the state after the step.
	Timeout Kind = "timeout"
	// Unchecked: a rule could not be checked at the step.
	Unchecked Kind = "rule_unchecked"
	// Possible: the step has a fault that another order or a missing step would explain.
	Possible Kind = "possible"
	// Refused: the event cannot be a step. It and the later events of its case are not checked. With a mapping, it is
	// any record or step without a verdict, and the check goes on.
	Refused Kind = "not_checked"
	// Rivalled: the case has other deviations if another column is read in place of a guessed one.
	Rivalled Kind = "rival_column"
)

var kindsOfReports = map[typesv1.ReportKind]Kind{rules.Broken: Broken, rules.Overdue: Overdue, rules.Timeout: Timeout, rules.Unchecked: Unchecked}

// Deviates reports whether findings of the kind show that a case does not conform.
func (k Kind) Deviates() bool { return k == Forbidden || k == Broken || k == Overdue || k == Timeout }

// Finding is one thing that is wrong with an event, or that could not be checked.
type Finding struct {
	// Spec is set by Summary.Add for a log, which has only one. File is set if the events come through a mapping.
	Spec, File string
	Case       string
	Line       int
	// Time is zero if the log has none.
	Time time.Time
	Kind Kind
	Step model.Transition
	// Rule is empty for transitions and timeouts.
	Rule   string
	Reason string
	// Title names the cause of a finding of the kind Refused in a few words, if that is more telling than its step.
	Title string
	// RuleTitle is the first sentence of the description of the rule, or empty.
	RuleTitle string
	// ListedAs is the kind or the reason of the blind spot that stands for what was not checked, unless that is the one of its rule or of
	// the possible deviation Possible.
	ListedAs string
	Possible *typesv1.PossibleDeviation
	// Origin is the forbidden step that led the case astray, if this one is forbidden only for that.
	Origin *model.Transition
	// Existing is set if it is about Plan.Past.
	Existing bool
	// uncounted is set if it is about a deadline that a missing step may have met. As in a cluster, its rule counts as checked.
	uncounted bool
}

// DependsOnOrder reports whether the finding is a possible deviation that another order of the steps may avoid.
func (f Finding) DependsOnOrder() bool {
	return f.Possible != nil && possible.OutcomeOf(f.Possible) == ledger.OrderUnknown
}

// Events counts events by conformance.
type Events struct{ OK, Unchecked, New, Unclear, Forbidden, Refused int64 }

// Count counts an event with a conformance, unless that is ok: callers compute OK as the rest.
func (e *Events) Count(c string) {
	switch c {
	case conformance.Unchecked:
		e.Unchecked++
	case conformance.New:
		e.New++
	case conformance.Unclear:
		e.Unclear++
	case conformance.Forbidden:
		e.Forbidden++
	}
}

func (e *Events) add(o Events) {
	e.Unchecked += o.Unchecked
	e.OK, e.New, e.Unclear, e.Forbidden, e.Refused = e.OK+o.OK, e.New+o.New, e.Unclear+o.Unclear, e.Forbidden+o.Forbidden, e.Refused+o.Refused
}

// Result is what was found in one case.
type Result struct {
	Events   Events
	Repeats  Repeats
	Adopted  bool
	Findings []Finding
	// Gaps has the gaps that explain faults of the case.
	Gaps Gaps
	// bare is that of its Plan.
	bare bool
	// steps counts the checked steps as a cluster does.
	steps int64
	// underRule has the rules under whose own entries the case is listed as not checked. As in a cluster, it gets no second entry for them.
	underRule []string
}

// Judge checks cases, one at a time, in a shard of its own. It is not safe for concurrent use.
type Judge struct {
	reading *Reading
	// trial has the traffic of the log. Cases with gaps or rival columns are judged again in spare.
	trial, spare *fsm.Trial
	timed        bool
	// variants is nil if each case must be stored.
	variants *variants
	// step and observed are used for all steps.
	step     statev1.Step
	observed statev1.Observation
}

// NewJudge returns a judge for the cases of a log.
func NewJudge(r *Reading) (j *Judge, err error) {
	j = &Judge{reading: r, timed: HasDeadlines(r.def)}
	if j.trial, err = fsm.NewTrial(r.def); err == nil {
		j.spare, err = fsm.NewTrial(r.def)
	}
	return j, err
}

// Check judges a case. The log is complete until end, which is zero if it has no times.
func (j *Judge) Check(c eventlog.Case, end time.Time) Result {
	res := j.withGaps(c, end, j.check(j.trial, c, Gaps{}, end))
	res.Findings = append(res.Findings, j.checkRivals(c, end, res.Findings)...)
	return res
}

func (j *Judge) check(trial *fsm.Trial, c eventlog.Case, gaps Gaps, end time.Time) Result {
	p := j.reading.PlanWith(c, gaps)
	res := Result{Adopted: p.Start.Adopted, Gaps: gaps, bare: p.Bare()}
	before := trial.Reports()
	stored, refusal := j.judge(trial, &p, RowsOf(&p, gaps), end, func(s *fsm.Checked) {
		if many := int(trial.Reports() - before); res.Findings == nil && many > maxCaseFindings/10 {
			res.Findings = make([]Finding, 0, many+1) // to let it grow would take five times the memory
		}
		res.add(&p, s)
	})
	res.steps = p.countSteps(stored)
	reached := 0
	if stored > 0 {
		reached = p.Reached(stored - 1)
	}
	res.Repeats = j.reading.Repeats(&p, reached)
	res.Events.OK = int64(reached) - res.Repeats.Count - res.Events.Unchecked - res.Events.New - res.Events.Unclear - res.Events.Forbidden
	res.Events.Refused = int64(len(c.Events) - reached)
	if refusal != "" {
		f := p.finding(uint64(stored) + 1)
		if f.Kind, f.Reason = Refused, refusal; stored > 0 {
			f.Step.Action, f.Step.To = p.Steps[stored-1].Action, p.Steps[stored-1].To
		}
		res.Findings = append(res.Findings, f)
	}
	return res
}

// judge calls visit for the steps of a plan that are not ok or have findings. Its results are those of store.
func (j *Judge) judge(trial *fsm.Trial, p *Plan, rows Rows, end time.Time, visit func(*fsm.Checked)) (stored int, refusal string) {
	steps, known := j.variants.find(p, rows)
	if known {
		for i := range steps {
			visit(&steps[i])
		}
		return len(p.Steps) + 1, ""
	}
	switch stored, refusal = j.store(trial, p, rows); {
	case stored == 0:
	case refusal != "":
		trial.End(0, visit)
	default:
		trial.End(nanos(end), func(s *fsm.Checked) {
			if visit(s); j.variants.wanted() {
				steps = append(steps, *s)
			}
		})
		j.variants.addLast(steps)
	}
	return stored, refusal
}

// maxCaseFindings bounds the memory for one case: each finding needs about 2 KB until the case ends.
const maxCaseFindings = 10_000

const tooManyFindings = "the check of an instance ends after about 10,000 deviations and unchecked rules: if it has the steps of many instances, name another column with --case"

// store stores the steps of a plan as a cluster would. It returns their number, with the first one, and why the next is refused.
func (j *Judge) store(trial *fsm.Trial, p *Plan, rows Rows) (stored int, refusal string) {
	const outOfRange = "the time is out of range: times from 1678 to 2261 can be kept"
	if !storable(p.Start.Time) {
		return 0, outOfRange
	}
	taken, err := j.begin(trial, p)
	if err != nil {
		return 0, err.Message
	}
	step, before := &j.step, trial.Reports()
	for i := taken; i < len(p.Steps); i++ {
		s := p.Steps[i]
		if trial.Reports()-before >= maxCaseFindings {
			return i + 1, tooManyFindings
		}
		at := p.EventOf(i).Time
		if !storable(at) {
			return i + 1, outOfRange
		}
		for _, e := range j.reading.Stepless(p, i) {
			if err := trial.Step(&statev1.Step{ToState: e.State, Data: string(e.Data), Observation: &statev1.Observation{}}); err != nil {
				return i + 1, err.Message
			}
		}
		step.Action, step.ToState, step.EventTime, step.Data, step.Observation = s.Action, s.To, nanos(at), string(p.Data(i)), nil
		step.ExportRow, step.DoubtMillis = rows.At(i), DoubtMillis(p.EventOf(i).Resolution)
		if s.Action == "" {
			step.Observation, j.observed.FromState = &j.observed, s.From
		}
		if err := trial.Step(step); err != nil {
			return i + 1, err.Message
		}
	}
	if row := rows.At(len(p.Steps)); row != nil {
		_ = trial.Step(&statev1.Step{ToState: trial.State(), Observation: &statev1.Observation{}, ExportRow: row}) // no step, and never refused
	}
	return len(p.Steps) + 1, ""
}

// begin begins or adopts the instance of a plan. It returns how many of the plan's steps that has stored.
func (j *Judge) begin(trial *fsm.Trial, p *Plan) (taken int, refusal *refusal.Error) {
	by, at, doubt := p.Start.By, nanos(p.Start.Time), DoubtMillis(p.Start.Resolution)
	if by == nil {
		clock := fsm.TrialClock{EventTime: at, DoubtMillis: doubt, ByEvents: j.timed}
		return 0, trial.BeginWithPast(p.ID, p.Start.State, p.Start.Adopted, p.Past, p.Meta, clock)
	}
	if by.Action != "" {
		taken = 1
	}
	return taken, trial.Step(&statev1.Step{
		Key: &statev1.Key{Id: p.ID}, Action: by.Action, ToState: by.To, EventTime: at, DoubtMillis: doubt, Data: string(p.Events[0].Data),
		Observation: &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Meta: string(rules.DataOf(p.Meta)), EventClock: j.timed},
	})
}

var earliest, tooLate = time.Date(1678, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2262, 1, 1, 0, 0, 0, 0, time.UTC)

// storable reports whether the API takes an event time.
func storable(t time.Time) bool { return t.IsZero() || !t.Before(earliest) && t.Before(tooLate) }

// nanos returns a time as commands have it: 0 for none.
func nanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// finding returns a finding at the place in the log of the step with a sequence number.
func (p *Plan) finding(seq uint64) Finding {
	if seq == 1 {
		return Finding{Case: p.ID, Line: p.Start.Line, Time: p.Start.Time}
	}
	e := p.EventOf(int(seq - 2))
	return Finding{Case: p.ID, Line: e.Line, Time: e.Time}
}

// add adds what the shard says about a step.
func (res *Result) add(p *Plan, s *fsm.Checked) {
	if s.Seq > 1 && p.Counts(int(s.Seq-2)) {
		res.Events.Count(s.ShownConformance())
	}
	at := p.finding(s.Seq)
	at.Step = model.Transition{From: s.From, Action: s.Action, To: s.State}
	first := len(res.Findings)
	res.AddVerdict(at, s.Forbidden, s.Origin, s.Findings.List(), s.PossibleDeviations())
	for _, d := range s.PossibleDeviations() {
		if !possible.IsUnnamed(d) {
			res.addPossible(first, possibleAt(at, d))
		}
	}
}

// addPossible adds the finding for a possible deviation, in place of the one that only calls its step unchecked. The findings of that step
// begin at the index first. A rule that is possibly broken keeps its unchecked finding.
func (res *Result) addPossible(first int, f Finding) {
	isVague := func(old Finding) bool { return old.Kind == Unchecked && old.Rule == f.Rule && old.ListedAs == "" }
	i := slices.IndexFunc(res.Findings[first:], isVague)
	switch {
	case i < 0:
		res.Findings = append(res.Findings, f)
	case f.Rule == "" || res.Findings[first+i].Possible == nil:
		res.Findings[first+i] = f
	case res.Findings[first+i].Possible.GetId() != f.Possible.GetId(): // the same fault, for another reason
		res.Findings = append(res.Findings, f)
	}
}

// possibleAt returns the finding for a possible deviation of the step that at describes.
func possibleAt(at Finding, d *typesv1.PossibleDeviation) Finding {
	at.Kind, at.Rule, at.Possible, at.Reason = Possible, d.GetRule(), d, strings.TrimSpace(d.GetExplanation()+" "+d.GetWhy())
	if t := d.GetTransition(); d.GetKind() == ledger.Step && t != nil {
		at.Step = transitionOf(t)
	}
	return at
}

// AddVerdict adds the findings of the step that at describes. forbidden says why its transition is forbidden, or is empty.
func (res *Result) AddVerdict(at Finding, forbidden string, origin *typesv1.Origin, findings []*typesv1.Finding, doubts []*typesv1.PossibleDeviation) {
	if forbidden != "" {
		f := at
		f.Kind, f.Reason = Forbidden, forbidden
		if origin.GetDeviates() {
			f.Origin = new(transitionOf(origin.GetTransition()))
		}
		res.Findings = append(res.Findings, f)
	}
	for _, found := range findings {
		if found.GetWithdrawn() {
			continue
		}
		f := at
		f.Kind, f.Rule, f.Reason = kindsOfReports[found.GetKind()], found.GetRule(), found.GetExplanation()
		f.RuleTitle = found.GetRuleTitle()
		f.Existing = found.GetExistingRows()
		switch as := found.GetListedAs(); {
		case f.Kind != Unchecked:
		case f.Rule == "" || as == ledger.AsPossible:
			f.Possible = res.possibleOf(f.Rule, doubts)
		case as == "" && found.GetReason() == rules.MissingStep:
			f.uncounted = true
		case as == "" && !slices.Contains(res.underRule, f.Rule):
			res.underRule = append(res.underRule, f.Rule)
		case slices.Contains(res.underRule, f.Rule):
		case as == ledger.AsAdoption || as == ledger.AsUnseen:
			f.ListedAs = as
		}
		res.Findings = append(res.Findings, f)
	}
}

// possibleOf returns the possible deviation of a rule, or of a transition if rule is empty. doubts has those that name the step. Since each
// names only a few of its steps, an earlier finding may have to tell.
func (res *Result) possibleOf(rule string, doubts []*typesv1.PossibleDeviation) *typesv1.PossibleDeviation {
	if i := slices.IndexFunc(doubts, func(d *typesv1.PossibleDeviation) bool { return d.GetRule() == rule }); i >= 0 {
		return doubts[i]
	}
	for _, f := range slices.Backward(res.Findings) {
		if f.Possible != nil && f.Rule == rule {
			return f.Possible
		}
	}
	return possible.Unnamed(ledger.LacksStep)
}
