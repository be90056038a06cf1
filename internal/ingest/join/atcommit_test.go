package join

import (
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

const committing = `
name: shop
source: {postgres: {tables: [orders, payments]}}
steps:
  - {spec: order, table: orders, id: e.after.id, state: e.after.status, from: e.before.status, at_commit: commit}
  - {spec: order, table: payments, once: true, id: e.after.order_id, action: '"pay"', undo: void}
`

func TestAnInstanceGetsOneStepAtTheEndOfATransaction(t *testing.T) {
	for want, write := range map[string]func(*rig){
		"1 paid, 1 pay, 1 commit": func(r *rig) {
			r.set("orders", 1, row{"status": "paid"})
			r.set("payments", 6, payment("done", 1, 10))
		},
		"1 void, 1 commit": func(r *rig) { r.set("payments", 5, nil) },
		"1 new":            func(r *rig) { r.set("orders", 1, row{"status": "new", "amount": 3}) }, // that is no step
		"1": func(r *rig) { // the payment goes with its order
			r.set("payments", 5, nil)
			r.set("orders", 1, nil)
		},
	} {
		r := newRig(t, committing)
		r.must(r.joiner.Load(t.Context(), r.world, nil))
		r.begin()
		r.set("orders", 1, row{"status": "new"})
		r.set("payments", 5, payment("done", 1, 10))
		r.deliver()
		r.take()
		r.begin()
		write(r)
		r.deliver()
		if got := strings.Join(r.take(), ", "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAfterAGapOnlyTheRowOfAnInstanceHasItsRulesChecked(t *testing.T) {
	r := newRig(t, committing)
	r.begin()
	r.set("orders", 1, row{"status": "new"})
	r.set("payments", 5, payment("done", 1, 10))
	r.adopt(source.Adoption{Gap: true})
	checks := slices.DeleteFunc(slices.Clone(r.steps), func(s *request) bool { return s.Action != "commit" && s.Past.GetFinalAction() == "" })
	if len(checks) != 1 || !checks[0].Snapshot {
		t.Errorf("the rules are checked at %v", checks)
	}
}

func TestAKeyLeadsToTheLastRow(t *testing.T) {
	r := newRig(t, `
name: shop
source: {postgres: {tables: [orders, payments]}}
keys: {orders: {latest: id -> payments(order_id) last by amount}}
steps: [{spec: order, table: orders, id: e.after.id, state: e.after.latest.status}]`)
	r.begin()
	r.set("orders", 1, row{})
	r.set("payments", 1, payment("nine", 1, 9))
	r.set("payments", 2, payment("ten", 1, 10))
	r.set("payments", 3, payment("two", 1, 2))
	r.behind = nil
	r.adopt(source.Adoption{})
	if got := r.take(); !slices.Equal(got, []string{"1 ten"}) {
		t.Errorf("got %q", got)
	}
}
