package mapping

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

// fateOf returns "known" for a record without a doubt, "listed" for one with a doubt, and "missing" if it also marks an instance.
func fateOf(t *testing.T, r source.Record, steps ...string) string {
	t.Helper()
	p := mapperOf(t, "steps: [{"+strings.Join(steps, "}, {")+"}]")
	if _, err := p.Map(&r); err != nil {
		t.Fatal(err)
	}
	switch {
	case len(p.TakeLost()) > 0:
		return "missing"
	case p.Outcome.Doubt != nil:
		return "listed"
	}
	return "known"
}

func TestAnEventThatAStepHasChosenIsKnown(t *testing.T) {
	const (
		closing = `spec: case, id: e.case.id, action: '"close"', when: e.app == "desk" && e.event == "closed"`
		other   = `spec: case, id: e.case.id, action: '"rate"'`
		record  = `{"app":"desk","event":"rated","case":{"id":1},"survey":{"mood":"glad","stars":4},"op":"ask","_kafka":{"topic":"t"}}`
	)
	for step, want := range map[string]string{
		other + `, when: e.survey.mood == "glad"`:                      "known",
		other + `, when: e.survey.stars > 3`:                           "known",
		other + `, when: has(e.survey)`:                                "known",
		other + `, when: e.op == "ask"`:                                "known",
		other + `, when: e.app == "desk" && has(e.survey)`:             "known",
		other + `, when: e.survey.mood == "sad", ignore: [glad]`:       "missing",
		`spec: mood, id: e.case.id, action: e.op, when: has(e.survey)`: "missing",
		// These steps take every record that could close a case.
		other:                                   "missing",
		other + `, begins: has(e.survey)`:       "missing",
		other + `, when: "true"`:                "missing",
		other + `, when: 1 < 2`:                 "missing",
		other + `, when: has(e.case)`:           "missing",
		other + `, when: e.app == "desk"`:       "missing",
		other + `, when: e._kafka.topic == "t"`: "missing",
	} {
		if got := fateOf(t, source.Record{JSON: record}, closing, step); got != want {
			t.Errorf("beside %s: %s, want %s", step, got, want)
		}
	}
}

func TestAnElementIsChosenOnlyByItsOwnFields(t *testing.T) {
	const packing, other = `spec: box, id: e.id, action: '"pack"', each: e.l, when: item.kind == "good"`, `spec: box, id: e.id, action: '"note"', `
	for step, want := range map[string]string{
		"each: e.l, when: item.n > 0": "known",
		"each: e.l, when: item.n > 1": "missing",
		"each: e.l, when: has(e.by)":  "missing",
		"each: e.l":                   "missing",
		"when: has(e.by)":             "missing",
	} {
		r := source.Record{JSON: `{"id":1,"by":"post","l":[{"kind":"gift","n":2},{"kind":"gift","n":1}]}`}
		if got := fateOf(t, r, packing, other+step); got != want {
			t.Errorf("beside %s: %s, want %s", step, got, want)
		}
	}
}

func TestWhichChangesOfARowMayBeAMissingStep(t *testing.T) {
	const (
		step    = `spec: loan, id: e.after.loan, action: '"a"'`
		repaid  = `, when: e.after.status == "repaid"`
		inserts = `, when: e.op == "c"`
		fees    = `, when: e.after.fee > 1`
	)
	row := func(status string, loan, fee int) string {
		return fmt.Sprintf(`{"status":%q,"loan":%d,"fee":%d}`, status, loan, fee)
	}
	due, changed := row("due", 1, 1), row("cleared", 1, 2)
	for name, c := range map[string]struct{ step, other, op, before, after, want string }{
		"a chosen insert":                  {repaid, inserts, "c", "null", due, "missing"},
		"an insert that begins":            {repaid, `, begins: e.op == "c"`, "c", "null", due, "missing"},
		"an insert chosen by a column":     {repaid, fees, "c", "null", changed, "missing"},
		"an insert that no step takes":     {repaid, fees, "c", "null", due, "missing"},
		"an ignored insert":                {repaid + ", ignore: [due]", inserts, "c", "null", due, "known"},
		"the same value":                   {repaid, inserts, "u", due, row("due", 1, 2), "listed"},
		"the same value, and a transition": {repaid + ` && e.before.status != "repaid"`, inserts, "u", due, due, "listed"},
		"another value":                    {repaid, inserts, "u", due, changed, "missing"},
		"another value, and every update":  {repaid, `, when: e.op == "u"`, "u", due, changed, "missing"},
		"another value, and a chosen fee":  {repaid, ", when: e.after.fee != e.before.fee", "u", due, changed, "missing"},
		"no old row":                       {repaid, fees, "u", "null", changed, "missing"},
		"an old row with only its key":     {repaid, fees, "u", `{"loan":1}`, changed, "missing"},
		"another instance":                 {repaid, inserts, "u", due, row("due", 2, 1), "missing"},
		"the rest of the condition":        {repaid + " && e.after.fee > e.before.fee", inserts, "u", due, row("due", 1, 2), "missing"},
	} {
		record := fmt.Sprintf(`{"op":%q,"before":%s,"after":%s,"source":{"table":"t"}}`, c.op, c.before, c.after)
		if got := fateOf(t, source.Record{JSON: record}, step+c.step, step+c.other); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}

	const flat = `spec: loan, id: e.loan, action: '"a"', when: `
	for op, want := range map[string]string{"c": "missing", "u": "missing"} {
		r := source.Record{JSON: `{"__op":"` + op + `",` + changed[1:]}
		if got := fateOf(t, r, flat+`e.status == "repaid"`, flat+`e.__op == "c"`, flat+`e.__op == "u" && e.fee > 1`); got != want {
			t.Errorf("flattened, %s: %s, want %s", op, got, want)
		}
	}
}
