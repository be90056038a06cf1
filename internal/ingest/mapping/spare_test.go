package mapping

import (
	"maps"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func tripsMapper(t *testing.T) *Mapper {
	m, err := Parse("m.yaml", []byte(`
name: trips
source: {postgres: {tables: [trips, legs, notes]}}
keys: {legs: {trip: trip_id -> trips(id)}}
steps:
  - spec: trip
    table: trips
    id: e.after.id
    state: e.after.status
    meta: {class: 'e.after.class == null ? "none" : e.after.class', status: e.after.status, zone: e.after.zone}
  - spec: trip
    table: trips
    when: e.op == "u" && e.after.live && (e.after.gate != e.before.gate || e.after.fare != e.before.fare)
    id: e.after.id
    action: '"row"'
    data: {gate: e.after.gate, fare: e.after.fare, live: e.after.live}
  - {spec: trip, table: trips, when: e.after.seat != e.before.seat, id: e.after.id, action: '"reseat"', data: {seat: e.after.seat}}
  - spec: trip
    table: legs
    once: e.after.trip.zone == 1
    id: e.after.trip.id
    action: '"add_leg"'
    data: {km: e.after.km, mode: e.after.mode}
    undo: remove_leg
  - {spec: trip, table: notes, once: true, id: e.after.trip_id, action: '"add_note"', data: {fee: e.after.fee}, undo: remove_note}`))
	if err != nil {
		t.Fatal(err)
	}
	return m.NewMapper()
}

func TestOnlyAColumnOnWhichNoCheckDependsIsSpare(t *testing.T) {
	spare := func(specs ...*typesv1.Specification) string {
		var names []string
		p, seen := tripsMapper(t), map[source.Column]bool{}
		for _, n := range p.m.needs() {
			c := source.Column{Table: n.Table, Name: n.Column}
			if !seen[c] && p.IsSpare(c, specs) {
				names = append(names, c.Name)
			}
			seen[c] = true
		}
		return strings.Join(names, " ")
	}
	if got := spare(); got != "" {
		t.Errorf("without a specification, %s may go", got)
	}
	for rule, want := range map[string]string{
		`require: last.row.fare > 0`:                                   "class gate mode",
		`require: last.row.fare > 0, when: has(meta.class)`:            "gate mode",
		`require: last.row.fare > 0, per: [class]`:                     "gate mode",
		`require: last.gate != "x"`:                                    "class fare mode",
		`require: 'sum(add_leg, data.mode == meta.class ? 1 : 0) > 0'`: "gate fare",
		`require: ofALaterRelease(1)`:                                  "",
	} {
		s, err := spec.Parse("trip.yaml", []byte(`
name: trip
transitions: [[new, reseat, moved], {action: [row, add_leg, remove_leg, add_note, remove_note, commit], in: any}]
data: {fare: number, km: number, class: text, gate: text, mode: text}
rules: [{name: r, action: commit, `+rule+`}]`))
		if err != nil {
			t.Fatal(err)
		}
		if got := spare(s.Proto()); got != want {
			t.Errorf("%s: %q may go, want %q", rule, got, want)
		}
	}
}

func TestTheFieldOfALostColumnIsLeftOutUntilItIsBack(t *testing.T) {
	p := tripsMapper(t)
	expect := func(name, value string) {
		t.Helper()
		steps, err := p.Map(&source.Record{JSON: `{"op":"c","after":{"id":1,"status":"new","class":null},"source":{"table":"trips"}}`})
		if err != nil || !maps.Equal(steps[0].Meta, map[string]string{"status": "new", name: value}) {
			t.Errorf("got %v, %v", steps, err)
		}
	}
	p.DoWithout([]source.Column{{Table: "trips", Name: "class"}, {Table: "legs", Name: "status"}})
	expect(spec.LeftOutKey, "class")
	p.DoWithout(nil)
	expect("class", "none")
}
