package mapping

import (
	"fmt"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestWhichBeginsStandsForAWholeHistory(t *testing.T) {
	const (
		every   = `{spec: book, id: e.id, state: e.is, from: e.was, after: e.cause, begins: true}`
		chosen  = `{spec: book, id: e.id, state: e.is, from: e.was, begins: true, when: e.id != ""}`
		created = `{spec: book, id: e.id, state: e.is, from: e.was, begins: e.id != ""}`
		other   = `{spec: book, id: e.id, action: '"charge"', when: has(e.fee)}`
	)
	for _, c := range []struct {
		name, steps, record, want string
	}{
		{"every record", every, `{"id": "a", "is": "lent", "was": "shelved", "cause": "1"}`, "true shelved [m:1]"},
		{"an old state that stands for none", every, `{"id": "a", "is": "shelved", "was": "none"}`, "true  []"},
		{"beside another step", every + ", " + other, `{"id": "a", "is": "lent"}`, "true  []"},
		{"all chosen records", chosen, `{"id": "a", "is": "lent", "was": "shelved"}`, "true shelved []"},
		{"the chosen records create", chosen + ", " + other, `{"id": "a", "is": "lent", "was": "shelved"}`, "false  []"},
		{"a condition", created, `{"id": "a", "is": "lent", "was": "shelved"}`, "false  []"},
	} {
		m, err := Parse("m.yaml", []byte("name: m\nsource: {jsonl: {file: log}}\nsteps: ["+c.steps+"]"))
		if err != nil {
			t.Fatal(err)
		}
		p := m.NewMapper()
		p.Declare("book", &typesv1.Specification{Transitions: []*typesv1.Transition{{From: "shelved", Action: "lend", To: "lent"}}})
		steps, err := p.Map(&source.Record{JSON: c.record})
		if err != nil || len(steps) != 1 || !steps[0].Begins {
			t.Fatalf("%s: %v, %v", c.name, steps, err)
		}
		if got := fmt.Sprintf("%t %s %v", steps[0].Reading.GetWholeHistory(), steps[0].FromState, steps[0].After); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
