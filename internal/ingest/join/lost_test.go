package join

import (
	"strings"
	"testing"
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
