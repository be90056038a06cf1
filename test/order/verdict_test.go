package order

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The kinds of faults besides those of rules.
const (
	forbidden   = "forbidden"
	consequence = "consequence"
	timeout     = "timeout"
)

var kindNames = map[typesv1.ReportKind]string{rules.Broken: "broken", rules.Overdue: "overdue", rules.Unchecked: "unchecked", rules.Timeout: timeout}

// A remark is one thing that a check says about a step.
type remark struct {
	// place counts from 0, in the order in which the steps were judged.
	place, event int
	// subject is the rule, the forbidden transition, or the origin of a consequence. detail has the values.
	kind, subject, detail string
	// due is set for a missed deadline or a timeout.
	due time.Time
}

func (r remark) deviates() bool { return r.kind != "unchecked" }

func (r remark) String() string {
	return fmt.Sprintf("#%d %s %s %s", r.event, r.kind, r.subject, r.detail)
}

// A verdict is all that a check says about an instance.
type verdict []remark

func (v verdict) deviates() bool { return slices.ContainsFunc(v, remark.deviates) }

// firstFault returns the place of the first step that deviates, or -1.
func (v verdict) firstFault() int {
	if i := slices.IndexFunc(v, remark.deviates); i >= 0 {
		return v[i].place
	}
	return -1
}

func (v verdict) lines() (list []string) {
	for _, r := range v {
		list = append(list, r.String())
	}
	slices.Sort(list)
	return list
}

func transitionName(t *typesv1.Transition) string {
	return t.GetFrom() + "-" + t.GetAction() + ">" + t.GetTo()
}

// eventOf returns the number of the event that a stored step tells of.
func eventOf(st *spexv1.Step) int {
	number, _ := strconv.Atoi(st.GetData()["event"]) // the beginning has no data
	return number
}

// remarksOn returns what stands against a step.
func remarksOn(st *spexv1.Step, place int) (v verdict) {
	add := func(kind, subject, detail string, due time.Time) {
		v = append(v, remark{place: place, event: eventOf(st), kind: kind, subject: subject, detail: detail, due: due})
	}
	judgedIn := cmp.Or(st.GetJudgement().GetCauseState(), st.GetFromState())
	own := transitionName(&typesv1.Transition{From: judgedIn, Action: st.GetAction(), To: st.GetState()})
	switch {
	case st.GetVerdict() == typesv1.Verdict_VERDICT_OK:
	case st.GetOrigin().GetDeviates():
		add(consequence, transitionName(st.GetOrigin().GetTransition()), own, time.Time{})
	default:
		add(forbidden, own, "", time.Time{})
	}
	timedOut, due := st.GetTimedOut(), time.Time{}
	for _, f := range st.GetFindings() {
		switch {
		case f.GetWithdrawn():
		case f.GetKind() == rules.Timeout:
			timedOut, due = true, f.GetDeadline().AsTime()
		case f.GetKind() == rules.Overdue:
			add(kindNames[f.GetKind()], f.GetRule(), fmt.Sprint(f.GetKey()), f.GetDeadline().AsTime())
		default:
			add(kindNames[f.GetKind()], f.GetRule(), fmt.Sprint(f.GetKey(), f.GetValues()), time.Time{})
		}
	}
	if timedOut {
		add(timeout, "", "", due)
	}
	return v
}

// A checker is the engine of `spex log check`. It takes the events in the order of its log.
type checker struct {
	t     testing.TB
	g     *design
	trial *fsm.Trial
}

func newChecker(t testing.TB, g *design) *checker {
	trial, err := fsm.NewTrial(g.def)
	if err != nil {
		t.Fatal(err)
	}
	return &checker{t: t, g: g, trial: trial}
}

// check judges a log that is complete until a time.
func (c *checker) check(log []*event, until time.Time) (v verdict) {
	if refusal := c.trial.Begin("case", "", false, nil, nanos(log[0].stamp), c.g.timed); refusal != nil {
		c.t.Fatal(refusal)
	}
	for _, e := range log[1:] {
		step := &statev1.Step{Action: e.action, ToState: e.to, EventTime: nanos(e.stamp), Data: string(rules.DataOf(e.data))}
		if e.action == "" {
			step.Observation = &statev1.Observation{}
		}
		if refusal := c.trial.Step(step); refusal != nil {
			c.t.Fatalf("log check refuses %v: %v", e, refusal)
		}
	}
	c.trial.End(nanos(until), func(st *fsm.Checked) {
		v = append(v, remarksOn(api.Step(st.StepView), int(st.Seq-1))...)
	})
	return v
}

// checkAndCount is check, and also returns the traffic of the log.
func (c *checker) checkAndCount(log []*event, until time.Time) (verdict, counts) {
	before := c.traffic()
	v := c.check(log, until)
	traffic := c.traffic()
	for key, n := range before {
		traffic[key] -= n
	}
	return v, traffic
}

// traffic returns how often each transition happened and each rule was fulfilled, in all logs so far.
func (c *checker) traffic() counts {
	sum := counts{}
	for _, t := range c.trial.Tallies() {
		sum.add(t.GetCount(), tallied, transitionName(t.GetTransition()))
	}
	for i, r := range c.g.def.GetRules() {
		sum.add(c.trial.Passed(i), passed, r.GetName())
	}
	return sum
}

func nanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}
