package join

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/rows"
	"github.com/spexio/spex/internal/ingest/source"
)

func TestASkippedRowMarksItsInstanceUnderTheKeyOfItsStep(t *testing.T) {
	text := strings.Replace(shop, `'"pay"', data: {row: e.after.id}`, `'"pay"', ignore: [open], data: {row: e.after.cents / 100.0}`, 1)
	for name, c := range map[string]struct {
		row   row
		marks int
	}{
		"an unknown value": {row{"status": "settled", "order_id": 1, "cents": 5}, 1},
		"a bad amount":     {row{"status": "done", "order_id": 1, "cents": "five"}, 1},
		"an ignored value": {row{"status": "open", "order_id": 1, "cents": 5}, 0},
		"no instance":      {row{"status": "settled", "order_id": nil, "cents": 5}, 0},
	} {
		r := newRig(t, text)
		r.must(r.joiner.Load(t.Context(), r.world, nil))
		for _, to := range []row{c.row, {"status": "open", "order_id": 1, "cents": 5}, {"status": "done", "order_id": 1, "cents": 5}} {
			r.begin()
			r.set("payments", 7, to)
			r.deliver()
		}
		if len(r.lost) != c.marks || len(r.steps) != 1 {
			t.Fatalf("%s: marks %v, steps %v", name, r.lost, r.steps)
		}
		for _, mark := range r.lost {
			step := r.steps[0]
			sameStep := mark.Id == step.Id && mark.Action == step.Action && mark.Once.Key == step.Once.Key
			if !sameStep || mark.EventTime.GetSeconds() != 1 {
				t.Errorf("%s: the mark %v for the step %v", name, mark, step)
			}
		}
	}
}

func TestARowWithAnUnreadableTimeHasAMarkWithoutOne(t *testing.T) {
	r := newRig(t, strings.Replace(shop, `'"pay"', data:`, `'"pay"', time: e.after.at, data:`, 1))
	r.must(r.joiner.Load(t.Context(), r.world, nil))
	r.begin()
	r.set("payments", 7, row{"status": "done", "order_id": 1, "at": "soon"})
	r.deliver()
	if len(r.lost) != 1 || r.lost[0].EventTime != nil {
		t.Errorf("the marks are %v, want one without a time", r.lost)
	}
}

func TestWhichRowsWithAnUnknownValueMarkTheirInstance(t *testing.T) {
	const (
		text = `
name: shop
source: {postgres: {tables: [orders, payments]}}
steps:
  - {spec: order, table: orders, id: '"o" + string(e.after.id)', state: e.after.status, begins: e.op == "c"}
  - {spec: order, table: payments, once: e.after.status == "done" && e.after.amount >= 0, id: '"o" + string(e.after.order_id)', action: '"pay"',
     ignore: [asked]}
  - {spec: order, table: payments, id: '"o" + string(e.after.order_id)', action: '"ask"', %s}`
		eachRow, inserts, large, all = `once: "true"`, `when: e.op == "c"`, "once: e.after.amount > 5", "on_delete: skip"
	)
	of := func(status string, order any, amount int) row {
		return row{"status": status, "order_id": order, "amount": amount}
	}
	asked, open, saved, renamed := of("asked", 1, 1), of("open", 1, 1), of("open", 1, 2), of("booked", 1, 9)
	for name, c := range map[string]struct {
		other        string
		transactions [][]row
		marks        int
	}{
		"an insert":                        {eachRow, [][]row{{open}}, 1},
		"an insert, chosen by when":        {inserts, [][]row{{open}}, 1},
		"an insert that is no step":        {large, [][]row{{open}}, 1},
		"an insert, and a step for all":    {all, [][]row{{open}}, 1},
		"saved again":                      {eachRow, [][]row{{open}, {saved}, {open}}, 1},
		"saved again at once":              {inserts, [][]row{{open, saved}}, 1},
		"never linked":                     {eachRow, [][]row{{of("open", nil, 1)}}, 0},
		"linked later":                     {eachRow, [][]row{{of("open", nil, 1)}, {open}}, 1},
		"linked at once":                   {eachRow, [][]row{{of("open", nil, 1), open}}, 1},
		"renamed":                          {eachRow, [][]row{{asked}, {renamed}, {renamed}}, 1},
		"renamed at once":                  {eachRow, [][]row{{asked, renamed, renamed}}, 1},
		"renamed, and saved again":         {eachRow, [][]row{{asked}, {renamed, renamed}}, 1},
		"renamed, and another step":        {large, [][]row{{of("open", 1, -1)}, {renamed}}, 1},
		"renamed, and linked later":        {large, [][]row{{of("booked", nil, 1)}, {of("booked", 1, 1)}}, 1},
		"renamed before the rest holds":    {eachRow, [][]row{{of("open", 1, -1)}, {of("booked", 1, -1)}, {renamed}}, 1},
		"back from a value that is wanted": {eachRow, [][]row{{asked}, {of("done", 1, -1)}, {open}}, 1},
	} {
		for _, oldRows := range []bool{true, false} {
			r := newRig(t, fmt.Sprintf(text, c.other))
			r.must(r.joiner.Load(t.Context(), r.world, nil))
			for _, changes := range c.transactions {
				r.begin()
				for _, to := range changes {
					r.set("payments", 7, to)
				}
				if !oldRows {
					r.dropOldRows()
				}
				r.deliver()
			}
			if len(r.lost) != c.marks || len(r.doubts) == 0 {
				t.Errorf("%s, old rows %v: marks %v, want %d; %d doubts", name, oldRows, r.lost, c.marks, len(r.doubts))
			}
		}
	}

	for oldRows, marks := range map[bool]int{true: 0, false: 1} {
		r := newRig(t, fmt.Sprintf(text, eachRow))
		r.tables["payments"][7] = open
		r.adopt(source.Adoption{})
		r.begin()
		r.set("payments", 7, saved)
		if !oldRows {
			r.dropOldRows()
		}
		r.deliver()
		if len(r.lost) != marks {
			t.Errorf("an existing row that is saved again, old rows %v: marks %v", oldRows, r.lost)
		}
	}
}

func TestAnExistingRowWithAnUnknownValueLeavesItsTotalsUnknown(t *testing.T) {
	text := strings.Replace(shop, `'"pay"', data:`, `'"pay"', ignore: [open], data:`, 1)
	for status, unknown := range map[string]bool{"done": false, "open": false, "booked": true} {
		r := newRig(t, text)
		r.tables["orders"][1] = row{"id": 1, "status": "new"}
		r.tables["payments"][7] = row{"id": 7, "status": status, "order_id": 1}
		r.adopt(source.Adoption{})
		if len(r.steps) != 1 || r.steps[0].GetPast().GetMore() != unknown {
			t.Errorf("%s: %v", status, r.steps)
		}
	}
}

// dropOldRows makes the next transaction one of a table without REPLICA IDENTITY FULL.
func (w *world) dropOldRows() {
	for i, r := range w.behind[0] {
		w.behind[0][i].JSON = string(rows.Row(r.JSON).With("before", "null").Resolved())
	}
}

func TestUnknownRowsAreBounded(t *testing.T) {
	var u unknownRows
	large := rows.Row(strings.Repeat("x", maxUnknownBytes/10))
	for key := range uint64(25) {
		u.put(key, large)
		if len(u.rows)*len(large) > maxUnknownBytes {
			t.Fatalf("%d rows are kept", len(u.rows))
		}
	}
	if u.take(0) != "" || u.take(24) != large {
		t.Error("the oldest row is kept, or the newest is not")
	}
}
