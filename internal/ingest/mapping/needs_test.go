package mapping

import (
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

func TestNeeds(t *testing.T) {
	// A column is followed by < if its old value is read, and by ? if it is optional.
	for keys, want := range map[string]string{
		`when: e.after.kind == "shop"`:                                        "kind",
		`when: 'e.after["a b"] && e["after"].c.d'`:                            "a b c",
		`when: e.after.a != e.before.a`:                                       "a a<",
		`when: e.before == null || e.before.a`:                                "a<",
		`when: has(e.after) && e.after.a`:                                     "a",
		`when: 'e.after.list.exists(x, x == e.before.a)'`:                     "a< list",
		`when: has(e.after.a) && e.after.a > 0`:                               "a?",
		`when: '"a" in e.after && e.after.a > 0'`:                             "a?",
		`when: has(e.after.a), data: {n: e.after.a, m: e.after.b}`:            "a? b",
		`when: has(e.after.a) && e.before.a`:                                  "a< a?",
		`when: 'e.after.?a.orValue(true) && e.?before.b.orValue(true)'`:       "a? b<?",
		`when: 'has(e.after.json.a) && e.after.other.?b.hasValue()'`:          "json other",
		`when: e.op == "d" && e.before.a, data: {n: e.before.b}`:              "a b",
		`when: 'e.before.a && e.op in ["c", "d"]'`:                            "a",
		`when: '"d" != e.op || e.before.a'`:                                   "a",
		`when: '!(e.op == "u") && e.before.a || e.op == "u" && e.before.b'`:   "a b<",
		`when: e.op == "d" || e.before.a`:                                     "a<",
		`when: e.op == e.after.op && e.before.a`:                              "a< op",
		`action: 'e.op == "d" ? e.before.a : e.before.b'`:                     "a b<",
		`from: e.before.a, meta: {m: e.before.b}, data: {n: e.before.amount}`: "a a<? amount< b b<?",
	} {
		m, err := Parse("m.yaml", []byte("name: m\nsource: {postgres: {tables: [t]}}\nsteps: [{spec: job, id: '\"i\"', state: '\"s\"', "+keys+"}]"))
		if err != nil {
			t.Fatalf("%s: %v", keys, err)
		}
		var got []string
		for _, n := range m.needs() {
			if got = append(got, n.Column+map[bool]string{true: "<"}[n.Old]+map[bool]string{true: "?"}[n.Optional]); n.Place != "m.yaml:3" {
				t.Errorf("%s: the place is %s", keys, n.Place)
			}
		}
		if slices.Sort(got); strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %s", keys, got, want)
		}
	}
}

func TestNoHintLeadsFromTheOldRowToTheNew(t *testing.T) {
	for before, want := range map[string]string{`null`: "REPLICA IDENTITY FULL", `{"states":"a"}`: `did you mean "e.before.states"?`} {
		m, err := Parse("m.yaml", []byte("name: m\nsource: {postgres: {tables: [t]}}\nsteps: [{spec: job, id: e.after.id, state: e.after.status, when: e.before.status != 'b'}]"))
		if err != nil {
			t.Fatal(err)
		}
		p := m.NewMapper()
		_, err = p.Map(&source.Record{JSON: `{"op":"u","before":` + before + `,"after":{"id":1,"status":"b"}}`})
		if notes := strings.Join(p.Unused(), "\n"); err != nil || !strings.Contains(notes, want) || strings.Contains(notes, "e.after") {
			t.Errorf("with the old row %s: %v, %s", before, err, notes)
		}
	}
}

func TestATableWithoutRowsIsNoUnusedCondition(t *testing.T) {
	m, err := Parse("m.yaml", []byte(`name: m
source: {postgres: {tables: [jobs, runs]}}
steps:
  - {spec: job, table: jobs, id: e.after.id, state: e.after.status}
  - {spec: job, table: runs, id: e.after.job, action: '"run"', once: true}
  - {spec: job, table: runs, id: e.after.job, action: '"fail"', once: e.after.failed}`))
	if err != nil {
		t.Fatal(err)
	}
	p := m.NewMapper()
	_, err = p.Map(&source.Record{JSON: `{"op":"c","source":{"table":"jobs"},"after":{"id":1,"status":"a"}}`})
	if notes := p.Unused(); err != nil || !slices.Equal(notes, []string{"m.yaml:6: no record has matched e.after.failed"}) {
		t.Errorf("%v, %q", err, notes)
	}
}
