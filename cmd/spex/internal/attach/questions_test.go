package attach

import (
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/draft/attach"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/spec"
)

func TestALimitThatIsLeftOutIsNamedAndNotCalledHeld(t *testing.T) {
	limit := func(state string, held, broken int) mine.Rule {
		r := mine.Rule{Rule: spec.Rule{Name: "timeout-" + state}, Support: held, Broken: broken}
		r.Says = "A row of jobs leaves " + state + " within 1m."
		r.Exceptions = slices.Repeat([]mine.Exception{{ID: "job-7"}}, broken)
		return r
	}
	for want, draft := range map[string]*mine.Draft{
		"Not found: its rule did not hold when it was tried.": {Others: []mine.Rule{limit("busy", 60, 40)}},
		"Nearly held, but not in job-7 and 2 more, so it is not checked: A row of jobs leaves busy within 1m.": {
			Others: []mine.Rule{limit("busy", 97, 3)},
		},
		"Not found: timeout-busy did not hold, only this: A row of jobs leaves new within 1m.": {
			Timeouts: []mine.Rule{limit("new", 100, 0)}, Others: []mine.Rule{limit("busy", 97, 3)},
		},
	} {
		g := &guess.Guard{Node: &guess.Node{Name: "job", Table: &schema.Table{Name: "jobs"}}}
		guards := &guess.Guards{Plan: &guess.Plan{Nodes: []*guess.Node{g.Node}}}
		r := &result{Result: &attach.Result{Guards: guards, Specs: []*attach.Spec{{Draft: draft, Guard: g}}}, output: &output{}}
		r.watch.Recording = &attach.Recording{}
		answer := guess.Answer{Question: "Done?", Of: g, Hints: []string{"timeout-new", "timeout-busy"}}
		if got := r.questionToJSON(answer).String(); got != "Done? "+want {
			t.Errorf("got  %s\nwant Done? %s", got, want)
		}
		if got := strings.Join(r.warnings(), "\n"); !strings.Contains(got, "timeout-busy of job (") {
			t.Errorf("the limit is not named in\n%s", got)
		}
	}
}

func TestADeadlineThatAnyUpdateRestartsIsNamed(t *testing.T) {
	deadline := spec.Rule{Actions: []string{"row"}, Expect: []string{"row"}}
	for _, c := range []struct {
		anyUpdate bool
		rules     []spec.Rule
		want      bool
	}{{true, []spec.Rule{deadline}, true}, {false, []spec.Rule{deadline}, false}, {true, nil, false}} {
		g := &guess.Guard{Node: &guess.Node{Name: "job", Table: &schema.Table{Name: "jobs"}}, UpdatesRenew: c.anyUpdate}
		if got := warningsOf(g, c.rules); strings.Contains(got, "an update of a row of jobs can restart") != c.want {
			t.Errorf("%+v gives\n%s", c, got)
		}
	}
}

func TestATimeoutThatAccusesScheduledWorkIsNamed(t *testing.T) {
	g := &guess.Guard{Node: &guess.Node{Name: "job", Table: &schema.Table{Name: "jobs"}}, EarlyTimeouts: []string{"queued"}}
	if got := warningsOf(g, nil); !strings.Contains(got, "rows of jobs wait in queued until they are due") {
		t.Error(got)
	}
}

func TestATimeForWhichRowsMayWaitIsNamed(t *testing.T) {
	g := &guess.Guard{Node: &guess.Node{Name: "job", Table: &schema.Table{Name: "jobs"}}, OtherDueTimes: []string{"ends_at"}}
	if got := warningsOf(g, nil); !strings.Contains(got, "rows of jobs began with ends_at ahead") {
		t.Error(got)
	}
}

// warningsOf returns the warnings about a guard whose draft has some rules.
func warningsOf(g *guess.Guard, rules []spec.Rule) string {
	guards := &guess.Guards{Plan: &guess.Plan{Nodes: []*guess.Node{g.Node}}}
	draft := &mine.Draft{Spec: &spec.Specification{Rules: rules}}
	r := &result{Result: &attach.Result{Guards: guards, Specs: []*attach.Spec{{Draft: draft, Guard: g}}}, output: &output{}}
	r.watch.Recording = &attach.Recording{}
	return strings.Join(r.warnings(), "\n")
}
