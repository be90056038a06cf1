package examples

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The kinds of findings. They are those of spex log check.
const (
	Forbidden = "forbidden"
	Broken    = "rule_broken"
	Overdue   = "rule_overdue"
	Timeout   = "timeout"
	Unchecked = "rule_unchecked"
	Refused   = "not_checked"
)

var kindsOfReports = map[typesv1.ReportKind]string{rules.Broken: Broken, rules.Overdue: Overdue, rules.Timeout: Timeout, rules.Unchecked: Unchecked}

// Finding is what Spex says about the step in a line. Rule may be empty.
type Finding struct {
	Line                    int
	Kind, Rule, Explanation string
	// RuleTitle is the first sentence of the description of the rule, or empty.
	RuleTitle string
}

// Result is what became of a run.
type Result struct {
	// Problem says why the run has failed. It is empty if the run has passed.
	Problem string
	// Note is set if the run has passed, but perhaps for another reason than its author thinks.
	Note     string
	Findings []Finding
}

// Broken returns the rules that the run has broken, or whose deadlines it has missed.
func (r Result) Broken() (names []string) {
	for _, f := range r.Findings {
		if f.Kind == Broken || f.Kind == Overdue {
			names = append(names, f.Rule)
		}
	}
	return names
}

// Player plays runs against one specification. It is not safe for concurrent use.
type Player struct {
	trial *fsm.Trial
	id    string
}

// NewPlayer returns the Player of a specification.
func NewPlayer(s *spec.Specification) (*Player, error) {
	def, err := compile.Specification(s.Proto())
	if err != nil {
		return nil, err
	}
	trial, err := fsm.NewTrial(def)
	return &Player{trial: trial, id: s.Name + "-1"}, err
}

// Play plays a run, and compares what Spex finds with its heading.
func (p *Player) Play(r *Run) Result {
	res := Result{Findings: p.judge(r)}
	has := func(kinds ...string) bool {
		return slices.ContainsFunc(res.Findings, func(f Finding) bool { return slices.Contains(kinds, f.Kind) })
	}
	broken := res.Broken()
	intact := slices.DeleteFunc(slices.Clone(r.Breaks), func(name string) bool { return slices.Contains(broken, name) })
	switch slipped := p.decisiveSlip(r, res.Findings); {
	case slipped != "":
		res.Problem = slipped
	case has(Refused):
		res.Problem = "Spex refuses a step"
	case has(Unchecked):
		res.Problem = "a rule was not checked"
	case len(intact) > 0:
		res.Problem = "it does not break " + wording.List(intact, "or")
	case r.Faulty && len(res.Findings) == 0:
		res.Problem = "Spex finds nothing wrong"
	case len(r.Breaks) > 0, len(res.Findings) == 0:
	case r.Faulty && p.failsOnlyAfterItsEnd(r):
		res.Note = "it is faulty only because no step follows: if that is meant, name the rule, or end the run with a time such as +2d"
	case r.Faulty:
	case p.failsOnlyAfterItsEnd(r):
		res.Problem = "it ends while a deadline is open: add the steps that follow, or end it with the line +0s"
	default:
		res.Problem = "Spex finds a deviation"
	}
	return res
}

// failsOnlyAfterItsEnd reports whether a run with findings has none if no time passes after its last line.
func (p *Player) failsOnlyAfterItsEnd(r *Run) bool {
	stopped := *r
	stopped.end = r.steps[len(r.steps)-1].at
	return r.end.IsZero() && len(p.judge(&stopped)) == 0
}

// decisiveSlip names a field that seems misspelt, if the run has other findings once its slips are corrected. Otherwise it returns "".
func (p *Player) decisiveSlip(r *Run, found []Finding) (problem string) {
	corrected := *r
	corrected.steps = slices.Clone(r.steps)
	for i, st := range r.steps {
		for _, s := range st.slips {
			if _, hasBoth := st.fields[s.meant]; hasBoth {
				continue
			}
			corrected.steps[i].fields = maps.Clone(corrected.steps[i].fields)
			corrected.steps[i].fields[s.meant] = st.fields[s.written]
			problem = cmp.Or(problem, fmt.Sprintf("line %d has the undeclared field %q: did you mean %q? Otherwise put the name in quotes", st.line, s.written, s.meant))
		}
	}
	alike := func(a, b Finding) bool { return a.Line == b.Line && a.Kind == b.Kind && a.Rule == b.Rule }
	if problem == "" || slices.EqualFunc(found, p.judge(&corrected), alike) {
		return ""
	}
	return problem
}

// lineField is a field that tells the line of a step. A line need not store exactly one step, so the numbers of steps do not.
const lineField = "__line__"

// judge returns all that Spex finds in a run.
func (p *Player) judge(r *Run) (found []Finding) {
	first := r.steps[0]
	if err := p.trial.Begin(p.id, first.state, first.kind == adopts, first.fields, first.at.UnixNano(), true); err != nil {
		return []Finding{{Line: first.line, Kind: Refused, Explanation: err.Message}}
	}
	end := int64(math.MaxInt64)
	if !r.end.IsZero() {
		end = r.end.UnixNano()
	}
	var refused []Finding
	for _, st := range r.steps[1:] {
		if err := p.trial.Step(st.command()); err != nil {
			refused, end = []Finding{{Line: st.line, Kind: Refused, Explanation: err.Message}}, 0
			break
		}
	}
	p.trial.End(end, func(c *fsm.Checked) {
		line, _ := strconv.Atoi(c.Data.Map()[lineField])
		found = append(found, findingsOf(c, cmp.Or(line, first.line))...)
	})
	return append(found, refused...)
}

// command returns the request for a step that is not the first one.
func (st step) command() *statev1.Step {
	data := map[string]string{}
	maps.Copy(data, st.fields)
	data[lineField] = fmt.Sprint(st.line)
	c := &statev1.Step{Action: st.action, ToState: st.state, EventTime: st.at.UnixNano(), Data: string(rules.DataOf(data))}
	switch {
	case st.kind == resyncs:
		c.Observation = &statev1.Observation{Mode: statev1.Observation_MODE_RESYNC}
	case st.action == spec.Missed:
		c.Action, c.Observation = "", &statev1.Observation{FromState: st.state}
	case st.action == "":
		c.Observation = &statev1.Observation{}
	}
	return c
}

func findingsOf(c *fsm.Checked, line int) (found []Finding) {
	if c.Forbidden != "" {
		found = append(found, Finding{Line: line, Kind: Forbidden, Explanation: c.Forbidden})
	}
	for _, f := range c.Findings.List() {
		if !f.GetWithdrawn() {
			found = append(found, Finding{Line: line, Kind: kindsOfReports[f.GetKind()], Rule: f.GetRule(), Explanation: f.GetExplanation(), RuleTitle: f.GetRuleTitle()})
		}
	}
	return found
}
