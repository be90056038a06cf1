package mapping

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func listRecord(text string) *source.Record {
	return &source.Record{JSON: text, Position: source.Position{Stream: "s", Offset: 1}}
}

func onesIn(n int) string { return `{"id":"a","l":[1` + strings.Repeat(",1", n-1) + "]}" }

// slotsOf writes the instance, the position and the field n of each request.
func slotsOf(requests []*spexv1.TransitionRequest) string {
	var all []string
	for _, r := range requests {
		all = append(all, fmt.Sprintf("%s@%d=%s", r.Id, r.Position.GetMinor(), r.Data["n"]))
	}
	return strings.Join(all, " ")
}

func TestEachElementIsAStep(t *testing.T) {
	const plain, byItem = "each: e.l, id: e.id, data: {n: item}", "each: e.l, id: item.id, data: {n: item.n}"
	const kinds = `{"id":"a","t":"x","l":[{"kind":"p","n":1},{"kind":"q","n":2},{"kind":"p","n":3}]}`
	const ofKind = `each: e.l, id: e.id, data: {n: item.n}, when: 'e.t == "x" && item.kind == "p"'`
	for name, c := range map[string]struct{ keys, record, steps, marks, problem string }{
		"equal elements":  {plain, `{"id":"a","l":[1.50,1.50,null,"x"]}`, "a@0=1.50 a@1=1.50 a@2= a@3=x", "", ""},
		"instances":       {byItem, `{"l":[{"id":"a","n":1},{"id":"b"}]}`, "a@0=1 b@1=", "", ""},
		"calculation":     {"each: e.l, id: e.id, data: {n: item.n * e.f}", `{"id":"a","f":0.1,"l":[{"n":3},{},7]}`, "a@0=0.3 a@1= a@2=", "", ""},
		"empty":           {plain, `{"id":"a","l":[]}`, "", "", ""},
		"default":         {"each: 'e.?l.orValue([])', id: e.id", `{"id":"a"}`, "", "", ""},
		"null list":       {"each: 'e.?l.orValue([])', id: e.id", `{"id":"a","l":null}`, "", "", ""},
		"null in element": {"each: e.l, id: e.id, data: {n: 'item.?n.orValue(1)'}", `{"id":"a","l":[{"n":null}]}`, "a@0=1", "", ""},
		"filter":          {`each: 'e.l.filter(item, item.n > 1)', id: e.id, data: {n: item.n}`, kinds, "a@0=2 a@1=3", "", ""},
		"text":            {`each: parseJSON(e.b).l, id: e.id, data: {n: item}`, `{"id":"a","b":"{\"l\":[9007199254740993]}"}`, "a@0=9007199254740993", "", ""},
		"object":          {`each: 'e.m.map(k, k)', id: item, data: {n: 'e.m[item]'}`, `{"m":{"d":4,"b":2,"a":1,"c":3}}`, "a@0=1 b@1=2 c@2=3 d@3=4", "", ""},
		"macro":           {`id: e.id, data: {n: 'e.l.map(item, item.n)[1]'}`, kinds, "a@0=2", "", ""},
		"ignored element": {ofKind + ", ignore: [q]", kinds, "a@0=1 a@1=3", "", ""},
		"unknown element": {ofKind, kinds, "a@0=1 a@2=3", "a@1=2", "item.kind has a value that no step knows"},
		"unknown record":  {ofKind + ", ignore: [q]", strings.Replace(kinds, "x", "y", 1), "", "a@0=1 a@1=3", "e.t has a value"},
		"other record":    {ofKind, `{"id":"a"}`, "", "", ""},
		"other long list": {ofKind, onesIn(MaxElements + 1), "", "", ""},
		"bad element":     {byItem, `{"l":[{"id":"a"},{},{"id":"a"}]}`, "", "a@0= a@1=", "element 2 of the list: id (m.yaml:3): item.id is missing"},
		"missing list":    {plain, `{"id":"a"}`, "", "a@255=", "e.l is missing"},
		"no list":         {plain, `{"id":"a","l":{}}`, "", "a@255=", "is an object, and must be a list"},
		"long list":       {plain, onesIn(MaxElements + 1), "", "a@255=", "250 elements"},
		"long, by item":   {"each: e.l, id: item", strings.Replace(onesIn(300), "]", ",2]", 1), "", "1@255= 2@255=", "250 elements"},
	} {
		p := mapperOf(t, `steps: [{spec: box, action: '"put"', `+c.keys+"}]")
		steps, err := p.Map(listRecord(c.record))
		problem := ""
		if err != nil {
			problem = err.Error()
		} else if p.Outcome.Doubt != nil {
			problem = p.Outcome.Doubt.Detail
		}
		if marks := p.TakeLost(); slotsOf(steps) != c.steps || slotsOf(marks) != c.marks {
			t.Errorf("%s: steps %q, marks %q", name, slotsOf(steps), slotsOf(marks))
		}
		if !strings.Contains(problem, c.problem) || c.problem == "" && problem != "" {
			t.Errorf("%s: the problem is %q, want %q", name, problem, c.problem)
		}
		if c.steps+c.problem == "" && !p.Outcome.Ignored {
			t.Errorf("%s: the record is not accounted for", name)
		}
	}
}

func TestListsOfARecordShareItsPositions(t *testing.T) {
	const entry = "\n  - {spec: box, action: '\"put\"', id: e.id, event_id: e.id"
	room := "steps:" + entry + ", each: e.l}" + strings.Repeat(entry+"}", MaxListedSteps-MaxElements)
	steps, err := mapperOf(t, room).Map(listRecord(onesIn(MaxElements)))
	ids := map[string]bool{}
	for i, step := range steps {
		ids[step.RequestId] = true
		if step.Position.Minor != uint64(i) {
			t.Errorf("step %d is at %v", i, step.Position)
		}
	}
	if err != nil || len(ids) != MaxListedSteps {
		t.Errorf("%d request ids, %v", len(ids), err)
	}
	p := mapperOf(t, room+entry+"}")
	steps, err = p.Map(listRecord(onesIn(MaxElements)))
	if marks := slotsOf(p.TakeLost()); !errors.Is(err, ErrLongList) || len(steps) > 0 || marks != "a@255=" {
		t.Errorf("one step more: %d steps, marks %q, %v", len(steps), marks, err)
	}
}

func TestOnlyAChangeOfARowHasElements(t *testing.T) {
	const row = `{"id":"a","l":[{"id":"b"},{"id":"c"}]}`
	for _, from := range []string{"postgres: {tables: [t]}", "kafka: {envelope: debezium}"} {
		m, err := Parse("m.yaml", []byte("name: m\nsource: {"+from+`}
steps:
  - {spec: box, each: e.after.l, when: has(item.id), id: e.after.id, action: '"put"'}
  - {spec: part, each: e.after.l, id: item.id, begins: true, action: '"pack"'}`))
		if err != nil {
			t.Fatal(err)
		}
		if needs := m.needs(); needs[0].Column != "l" {
			t.Errorf("%s: the list is not among %v", from, needs)
		}
		for kind, want := range map[source.Kind]string{source.Change: "a@0= a@1= b@2= c@3=", source.Snapshot: "", source.Resync: "", source.Delete: "a@0="} {
			r := listRecord(`{"before":` + row + `,"after":` + row + "}")
			r.Kind = kind
			if steps, err := m.NewMapper().Map(r); err != nil || slotsOf(steps) != want {
				t.Errorf("%s, kind %d: %q, %v", from, kind, slotsOf(steps), err)
			}
		}
	}
}

func TestEachIsRefused(t *testing.T) {
	for keys, want := range map[string]string{
		"data: {n: item.n}":                       "a step with each",
		"each: item.l":                            "only the other keys",
		`each: '"l"'`:                             "must be a list",
		"each: e.after.l, data: {n: item.n + x}":  `unknown name "x"`,
		"each: e.after.l, once: true":             "cannot have once",
		"each: e.after.l, state: item.s":          "cannot have state",
		"each: e.after.l, parent: item.p":         "cannot have parent",
		"each: e.after.l, on_delete: {action: x}": "cannot have on_delete",
		"each: e.after.up.l":                      "cannot follow the key up",
	} {
		_, err := Parse("m.yaml", []byte("name: m\nsource: {postgres: {tables: [t]}}\nkeys: {t: {up: up_id -> t(id)}}\n"+
			`steps: [{spec: box, table: t, id: e.after.id, action: '"put"', `+keys+"}]"))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", keys, err, want)
		}
	}
}
