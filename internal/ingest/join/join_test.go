package join

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/seed"
)

const shop = `
name: shop
source: {postgres: {tables: [orders, payments, refunds, parcels, links]}}
keys:
  refunds: {payment: payment_id -> payments(id)}
  parcels: {link: id -> links(parcel_id)}
steps:
  - {spec: order, table: orders, id: '"o" + string(e.after.id)', state: e.after.status, begins: e.op == "c"}
  - {spec: order, table: payments, once: e.after.status == "done", id: '"o" + string(e.after.order_id)', action: '"pay"', data: {row: e.after.id}}
  - spec: order
    table: refunds
    once: e.after.status == "done"
    id: '"o" + string(e.after.payment.order_id)'
    action: '"refund"'
    data: {row: e.after.id}
    on_delete: {action: void}
  - {spec: order, table: parcels, once: e.after.status == "done", id: '"o" + string(e.after.link.order_id)', action: '"ship"', data: {row: e.after.id}}
`

type row map[string]any

// A world is a database. The table links has no key: its rows are told apart by a number that no record has.
type world struct {
	tables map[string]map[int]row
	// behind has the transactions since the last confirmation.
	behind [][]source.Record
	lsn    uint64
	// alsoCountedBy has the partition columns with which an earlier release has counted rows.
	alsoCountedBy map[string][]string
}

func newWorld() *world {
	return &world{tables: map[string]map[int]row{"orders": {}, "payments": {}, "refunds": {}, "parcels": {}, "links": {}}}
}

func text(v any) string {
	b, _ := json.Marshal(v) // maps of plain values have no error
	return string(b)
}

func (w *world) Key(table string) []string {
	if table == "links" {
		return nil
	}
	return []string{"id"}
}

func (w *world) CountedBy(table string) []string {
	return append(w.Key(table), w.alsoCountedBy[table]...)
}

func (w *world) Rows(_ context.Context, table string, columns []string, f func(string) error) error {
	for _, id := range slices.Sorted(maps.Keys(w.tables[table])) {
		var members []string
		for _, c := range columns {
			members = append(members, text(c)+":"+text(w.tables[table][id][c]))
		}
		if err := f("{" + strings.Join(members, ",") + "}"); err != nil {
			return err
		}
	}
	return nil
}

func (w *world) Changes(ctx context.Context, into source.Sink) error {
	for _, tx := range w.behind {
		for _, r := range tx {
			if err := into.Put(ctx, r); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *world) begin() {
	w.lsn++
	w.behind = append(w.behind, nil)
}

// set changes a row in the open transaction. nil deletes it.
func (w *world) set(table string, id int, to row) {
	old, op, kind := w.tables[table][id], "u", source.Change
	switch {
	case old == nil && to == nil:
		return
	case to == nil:
		op, kind = "d", source.Delete
		delete(w.tables[table], id)
	case old == nil:
		op = "c"
		fallthrough
	default:
		if w.tables[table][id] = to; table != "links" {
			to["id"], to["amount"] = id, cmp.Or(to["amount"], any(0))
		}
	}
	tx := &w.behind[len(w.behind)-1]
	*tx = append(*tx, source.Record{
		JSON: text(row{"op": op, "before": old, "after": to, "source": row{"table": table}}), Kind: kind, Table: table, Key: w.Key(table),
		Position: source.Position{Stream: table, Offset: w.lsn, Index: uint64(len(*tx) + 1)}, Time: time.Unix(int64(w.lsn), 0),
	})
	slices.SortStableFunc(*tx, func(a, b source.Record) int { return int(a.Kind) - int(b.Kind) }) // deletions come last
}

// facts is what the mapping means, by loops over all rows.
func (w *world) facts() map[string]bool {
	facts := map[string]bool{}
	add := func(order any, action string, r row) {
		if order != nil && r["status"] == "done" {
			facts[fmt.Sprint("o", order, " ", action, " ", r["id"])] = true
		}
	}
	for _, p := range w.tables["payments"] {
		add(p["order_id"], "pay", p)
		for _, r := range w.tables["refunds"] {
			if r["payment_id"] == p["id"] {
				add(p["order_id"], "refund", r)
			}
		}
	}
	for _, p := range w.tables["parcels"] {
		for _, l := range w.tables["links"] {
			if l["parcel_id"] == p["id"] {
				add(l["order_id"], "ship", p)
			}
		}
	}
	return facts
}

// recorder is an Output that keeps the steps.
type recorder struct {
	mapper *mapping.Mapper
	steps  []*request
	bad    []string
	doubts []*mapping.Doubt
	marks  int
	// lost has the marks for skipped rows.
	lost []*request
	// forgotten has the instances that were told to forget the key of a row.
	forgotten []string
}

func (o *recorder) Map(_ context.Context, f func(*mapping.Mapper)) { f(o.mapper) }

func (o *recorder) Mark(stored func()) {
	o.marks++
	stored()
}

func (o *recorder) Take(_ context.Context, r *source.Record, f func(*mapping.Mapper) ([]*request, error)) error {
	steps, err := f(o.mapper)
	if d := o.mapper.Outcome.Doubt; d != nil {
		o.Doubt("", d)
	}
	o.keep(steps...)
	if err != nil {
		return o.Skip(r.Table, err)
	}
	return nil
}

func (o *recorder) Add(_ context.Context, _ *source.Record, step *request) error {
	o.keep(step)
	return nil
}

func (o *recorder) keep(requests ...*request) {
	for _, r := range requests {
		if r.Reading.GetSkipped() {
			o.lost = append(o.lost, r)
		} else {
			o.steps = append(o.steps, r)
		}
	}
}

func (o *recorder) Doubt(_ string, d *mapping.Doubt) { o.doubts = append(o.doubts, d) }

func (o *recorder) Skip(place string, why error) error {
	o.bad = append(o.bad, place+": "+why.Error())
	return nil
}

// take returns the steps so far in words, and forgets them.
func (o *recorder) take() (words []string) {
	for _, s := range o.steps {
		if s.Action == "" && s.Once != nil {
			o.forgotten = append(o.forgotten, s.Id)
			continue
		}
		words = append(words, strings.Join(strings.Fields(fmt.Sprint(s.Id, " ", s.Action, s.ToState, " ", s.Data["row"], " ", strings.Join(s.Links, ","))), " "))
	}
	o.steps = nil
	return words
}

type rig struct {
	*testing.T
	*world
	*recorder
	joiner *Joiner
}

func newRig(t *testing.T, text string) *rig {
	t.Helper()
	m, err := mapping.Parse("shop.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{T: t, world: newWorld(), recorder: &recorder{mapper: m.NewMapper()}}
	r.joiner = New(m, r.recorder, slog.New(slog.DiscardHandler))
	t.Cleanup(r.joiner.Close)
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// deliver maps the first transaction that is behind.
func (r *rig) deliver() {
	r.Helper()
	for _, record := range r.behind[0] {
		r.must(r.joiner.Put(r.Context(), record))
	}
	r.must(r.joiner.Commit(r.Context(), source.Position{Stream: "rows", Offset: r.lsn + 1 - uint64(len(r.behind))}))
	r.behind = r.behind[1:]
}

// adopt reads the existing rows, after the transactions that are behind.
func (r *rig) adopt(a source.Adoption) {
	r.Helper()
	a.At = source.Position{Stream: "rows", Offset: r.lsn, Index: 1 << 20}
	r.must(r.joiner.Load(r.Context(), r.world, &a))
	for len(r.behind) > 0 {
		r.deliver()
		r.joiner.Mark(func() {})
	}
	if r.marks > 0 {
		r.Error("changes were confirmed before the pasts that they call for")
	}
	r.must(r.joiner.CaughtUp(r.Context()))
	for _, id := range slices.Sorted(maps.Keys(r.tables["orders"])) {
		r.must(r.joiner.Put(r.Context(), source.Record{
			JSON: text(row{"op": "r", "after": r.tables["orders"][id], "source": row{"table": "orders"}}), Kind: source.Snapshot, Table: "orders",
		}))
	}
	r.joiner.Adopted()
}

// churn makes a random transaction on few rows, so that they meet.
func (w *world) churn(rng *rand.Rand) {
	w.begin()
	some := func() any { return []any{nil, 0, 1, 2, 3}[rng.IntN(5)] }
	deleted := map[string]bool{} // the source turns a deletion and an insertion into an update
	for range 1 + rng.IntN(6) {
		table, id, status := []string{"payments", "refunds", "parcels", "links"}[rng.IntN(4)], rng.IntN(4), []string{"open", "done", "done"}[rng.IntN(3)]
		to := map[string]row{
			"payments": {"status": status, "order_id": some()}, "refunds": {"status": status, "payment_id": some()},
			"parcels": {"status": status}, "links": {"order_id": rng.IntN(2), "parcel_id": rng.IntN(3)},
		}[table]
		switch name := fmt.Sprint(table, id); {
		case deleted[name]:
		case rng.IntN(5) == 0:
			w.set(table, id, nil)
			deleted[name] = true
		case rng.IntN(3) == 0 && w.tables[table][id] != nil:
			w.set(table, id, maps.Clone(w.tables[table][id])) // as an ORM saves it again
		default:
			w.set(table, id, to)
		}
	}
}

func TestStepsAreTheFactsThatEachCommitMakesTrue(t *testing.T) {
	seen := map[string]int{}
	for seed := range seed.Range(12) {
		rng, r := rand.New(rand.NewPCG(seed, 41)), newRig(t, shop)
		if seed%3 == 0 {
			r.joiner.spillBytes = 300
		}
		r.must(r.joiner.Load(t.Context(), r.world, nil))
		for round := range 6 {
			var wants [][]string
			for range 1 + rng.IntN(25) {
				before, refunds := r.facts(), maps.Clone(r.tables["refunds"])
				r.churn(rng)
				var want []string
				for fact := range r.facts() {
					if !before[fact] {
						want = append(want, fact)
					}
				}
				for fact := range before {
					for id := range refunds {
						if order, ok := strings.CutSuffix(fact, fmt.Sprint(" refund ", id)); ok && r.tables["refunds"][id] == nil {
							want = append(want, fmt.Sprint(order, " void ", id))
						}
					}
				}
				wants = append(wants, want)
			}
			if round%2 == 1 { // a start on another machine, whose snapshot is ahead of the slot
				r.must(r.joiner.Load(t.Context(), r.world, nil))
			}
			for _, want := range wants {
				tx := r.behind[0]
				r.deliver()
				var last uint64
				for _, s := range r.steps {
					if seen[s.Action]++; s.Position.Minor <= last || !s.Once.Fresh && !s.Once.Ends {
						t.Fatalf("seed %d: %v is not fresh, or not after the step before it", seed, s)
					}
					last = s.Position.Minor
				}
				if got := r.take(); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) || len(r.bad) > 0 {
					t.Fatalf("seed %d, round %d: the steps are %q, want %q; bad: %q\n%v", seed, round, got, want, r.bad, tx)
				}
			}
		}
	}
	for _, action := range []string{"pay", "refund", "ship", "void"} {
		if seen[action] < 10 {
			t.Errorf("only %d steps had the action %s", seen[action], action)
		}
	}
}

func TestThePastIsThatOfTheSnapshot(t *testing.T) {
	for seed := range seed.Range(6) {
		rng, r := rand.New(rand.NewPCG(seed, 42)), newRig(t, shop)
		r.begin()
		for id := range 3 { // the order 3 has no row that the reading still meets
			r.set("orders", id, row{"status": "open"})
		}
		for range 30 {
			r.churn(rng)
		}
		r.behind = r.behind[20:]
		r.adopt(source.Adoption{})
		got, stepped, told := map[string]bool{}, map[string]bool{}, map[string]bool{}
		for _, s := range r.steps {
			if s.Once != nil {
				if stepped[s.Id] = true; !s.Once.Ends && !s.Reading.GetExisted() {
					t.Errorf("seed %d: %v may adopt its order in a wrong state", seed, s)
				}
				continue
			}
			if told[s.Id] = true; !slices.Equal(s.Past.Actions, []string{"pay", "refund", "ship", "void"}) {
				t.Fatalf("seed %d: %v", seed, s)
			}
			for _, earlier := range s.Past.Steps {
				got[fmt.Sprint(s.Id, " ", earlier.Action, " ", earlier.Data["row"])] = true
			}
		}
		want := r.facts()
		maps.DeleteFunc(want, func(fact string, _ bool) bool { return strings.HasPrefix(fact, "o3") && !stepped["o3"] })
		if !maps.Equal(got, want) || told["o3"] != stepped["o3"] || r.marks != 1 {
			t.Errorf("seed %d: the past is %v, want %v; told %v, with steps %v, %d marks", seed, got, want, told, stepped, r.marks)
		}
	}
}

func TestOrderWithinATransaction(t *testing.T) {
	for name, c := range map[string]struct {
		write func(w *world)
		want  string
	}{
		"a key that is filled later counts from the start": {func(w *world) {
			w.set("orders", 1, row{"status": "new"})
			w.set("payments", 5, row{"status": "done", "order_id": nil})
			w.set("orders", 1, row{"status": "paid"})
			w.set("payments", 5, row{"status": "done", "order_id": 1})
		}, "o1 new, o1 pay 5, o1 paid"},
		"the condition counts where it becomes true": {func(w *world) {
			w.set("orders", 1, row{"status": "new"})
			w.set("payments", 5, row{"status": "open", "order_id": 1})
			w.set("orders", 1, row{"status": "paying"})
			w.set("payments", 5, row{"status": "done", "order_id": 1})
			w.set("payments", 5, row{"status": "done", "order_id": 1})
		}, "o1 new, o1 paying, o1 pay 5"},
		"children wait for the beginning of their parent": {func(w *world) {
			w.set("refunds", 7, row{"status": "open", "payment_id": 5})
			w.set("payments", 5, row{"status": "done", "order_id": 1})
			w.set("payments", 6, row{"status": "done", "order_id": 1})
			w.set("orders", 1, row{"status": "new"})
			w.set("orders", 1, row{"status": "paid"})
		}, "o1 new, o1 pay 5, o1 pay 6, o1 paid"},
		"a deletion has its own place": {func(w *world) {
			w.set("orders", 1, row{"status": "new"})
			w.set("payments", 5, row{"status": "open", "order_id": 1})
			w.set("refunds", 7, row{"status": "done", "payment_id": 5})
			w.begin()
			w.set("refunds", 7, nil)
			w.set("refunds", 8, row{"status": "done", "payment_id": 5})
			w.set("orders", 1, row{"status": "closed"})
		}, "o1 new, o1 refund 7, o1 void 7, o1 refund 8, o1 closed"},
		"what the commit does not have is no step": {func(w *world) {
			w.set("payments", 5, row{"status": "done", "order_id": 1})
			w.set("payments", 5, row{"status": "open", "order_id": 1})
		}, ""},
	} {
		for _, limit := range []int{1 << 20, 1} {
			r := newRig(t, shop)
			r.joiner.spillBytes = limit
			r.must(r.joiner.Load(t.Context(), r.world, nil))
			r.begin()
			for c.write(r.world); len(r.behind) > 0; {
				r.deliver()
			}
			if got := strings.Join(r.take(), ", "); got != c.want {
				t.Errorf("%s, in %d bytes: %s, want %s", name, limit, got, c.want)
			}
		}
	}
}

func TestWithoutTheOldRowSpexDecides(t *testing.T) {
	r := newRig(t, shop)
	r.must(r.joiner.Load(t.Context(), r.world, nil))
	for range 2 {
		r.begin()
		r.set("payments", 5, row{"status": "done", "order_id": 1})
		r.behind[0][0].JSON = strings.Replace(r.behind[0][0].JSON, `"before":{`, `"before":null,"lost":{`, 1)
		r.deliver()
	}
	if s := r.steps; len(s) != 2 || !s[0].Once.Fresh || s[1].Once.Fresh || s[0].Once.Key != s[1].Once.Key {
		t.Errorf("an insertion and an update gave %v", s)
	}
}

func TestRowsThatLeadNowhereAreNamedBeforeTheyAreConfirmed(t *testing.T) {
	r := newRig(t, shop)
	r.must(r.joiner.Load(t.Context(), r.world, nil))
	confirmed := uint64(0)
	commit := func(write func(), want uint64) {
		t.Helper()
		r.begin()
		write()
		r.deliver()
		lsn := r.lsn
		if r.joiner.Mark(func() { confirmed = lsn }); confirmed != want {
			t.Errorf("after commit %d, %d is confirmed, want %d", lsn, confirmed, want)
		}
	}
	commit(func() { r.set("parcels", 3, row{"status": "open"}) }, 1)
	commit(func() { r.set("parcels", 1, row{"status": "done"}) }, 1)
	commit(func() { r.set("parcels", 2, row{"status": "done"}) }, 1)
	commit(func() { r.set("links", 0, row{"order_id": 9, "parcel_id": 1}) }, 2)
	commit(func() { r.set("links", 0, nil) }, 2) // its step is taken
	if r.joiner.Expire(time.Now()); len(r.bad) > 0 {
		t.Errorf("no patience with %v", r.bad)
	}
	if r.joiner.Expire(time.Now().Add(2 * linkPatience)); len(r.bad) != 1 || !strings.HasPrefix(r.bad[0], "parcels, id=2: ") || confirmed != 5 {
		t.Errorf("%v are late, and %d is confirmed", r.bad, confirmed)
	}
	commit(func() { r.set("parcels", 2, row{"status": "done"}) }, 6) // it was named once
	commit(func() { r.set("links", 1, row{"order_id": 8, "parcel_id": 2}) }, 7)
	if got := r.take(); !slices.Equal(got, []string{"o9 ship 1", "o8 ship 2"}) {
		t.Error(got)
	}
}

const ledger = `
name: shop
source: {postgres: {tables: [orders, payments]}}
steps:
  - spec: order
    table: orders
    id: '"o" + string(e.after.id)'
    state: e.after.status
    opening:
      price: {when: e.after.status != "new", data: {row: e.after.id}}
  - {spec: payment, table: payments, id: '"p" + string(e.after.id)', state: e.after.status, parent: '"o" + string(e.after.order_id)'}
  - {spec: order, table: payments, once: e.after.amount > 0, id: '"o" + string(e.after.order_id)', action: '"pay"'}
`

func TestALongPastComesInParts(t *testing.T) {
	const n = 3*spec.MaxPastSteps + 7
	r := newRig(t, ledger)
	r.begin()
	r.set("orders", 1, row{"status": "paid"})
	r.set("orders", 2, row{"status": "new"})
	for id := range n {
		r.set("payments", id, row{"status": "done", "order_id": 1, "amount": 1})
	}
	r.set("payments", n, row{"status": "done", "order_id": 2, "amount": "much"})
	r.behind = nil
	r.adopt(source.Adoption{})
	counts, parts := map[string]int{}, r.steps[:len(r.steps)-1]
	for i, s := range parts {
		if s.Id != "o1" || s.Past.Continues != (i > 0) || s.Past.More != (i < len(parts)-1) || len(s.Past.Steps) > spec.MaxPastSteps || len(s.Links) > spec.MaxLinks {
			t.Fatalf("part %d of %d is %v", i, len(parts), s)
		}
		counts["links"] += len(s.Links)
		for _, earlier := range s.Past.Steps {
			counts[earlier.Action]++
		}
	}
	if want := map[string]int{"links": n, "pay": n, "price": 1}; !maps.Equal(counts, want) || !slices.Equal(parts[0].Past.OpeningActions, []string{"price"}) {
		t.Errorf("the past has %v, want %v", counts, want)
	}
	if doubted := r.steps[len(parts)]; doubted.Id != "o2" || !doubted.Past.More || len(r.bad) != 1 {
		t.Errorf("a row that cannot be mapped must leave the totals unknown: %v, %q", doubted, r.bad)
	}
}

func TestAnEditedMappingRestatesOnlyWhatIsNew(t *testing.T) {
	r := newRig(t, shop)
	r.begin()
	r.set("orders", 1, row{"status": "new"})
	facts := r.joiner.mapping.Facts
	r.adopt(source.Adoption{Again: true, Seeded: []uint32{facts[0].Name, facts[0].Seed, facts[1].Name}}) // the second was edited
	if len(r.steps) != 3 {
		t.Fatalf("want the change, its past and the row: %v", r.steps)
	}
	if p := r.steps[0].Past; !p.More || !slices.Equal(p.Actions, []string{"ship"}) {
		t.Errorf("a change before the snapshot must not be judged as if no parcel had been shipped: %v", p)
	}
	if p := r.steps[2].Past; p.More || !slices.Equal(p.Actions, []string{"refund", "ship", "void"}) || !slices.Equal(p.OpeningActions, []string{"pay"}) {
		t.Errorf("the row has %v", p)
	}
}

func TestLinksGoBothWays(t *testing.T) {
	r := newRig(t, ledger)
	r.must(r.joiner.Load(t.Context(), r.world, nil))
	for _, order := range []any{nil, 1, 1} {
		r.begin()
		r.set("payments", 5, row{"status": "open", "order_id": order, "amount": 0})
		r.deliver()
	}
	if got := strings.Join(r.take(), ", "); got != "p5 open, p5 open, p5 o1, o1 p5, p5 open" {
		t.Error(got)
	}
}

func TestWithUndoTheStepsAddUpToTheRows(t *testing.T) {
	text := strings.ReplaceAll(strings.Replace(shop, "    on_delete: {action: void}\n", "    undo: void\n", 1), "data: {row: e.after.id}}", "data: {row: e.after.id}, undo: void}")
	text = strings.ReplaceAll(text, "{row: e.after.id}", "{row: e.after.id, amount: e.after.amount}")
	rng, r := rand.New(rand.NewPCG(1, 43)), newRig(t, text)
	r.must(r.joiner.Load(t.Context(), r.world, nil))
	type counted struct {
		id  string
		key uint64
	}
	open, undone := map[counted]string{}, 0
	for range 400 {
		r.churn(rng)
		if id := rng.IntN(4); r.tables["refunds"][id] != nil {
			edited := maps.Clone(r.tables["refunds"][id])
			edited["amount"] = rng.IntN(3)
			r.set("refunds", id, edited)
		}
		r.deliver()
		for _, s := range r.steps {
			c, says := counted{s.Id, s.Once.Key}, s.Data["row"]+" "+s.Data["amount"]
			switch was, has := open[c]; {
			case s.Action == "":
			case s.Action == "void" && strings.HasSuffix(was, " "+says):
				delete(open, c)
				undone++
			case s.Action == "void" || has:
				t.Fatalf("%v comes after %q", s, was)
			default:
				open[c] = s.Action + " " + says
			}
		}
		r.steps = nil
		got := map[string]bool{}
		for c, step := range open {
			words := strings.Split(step, " ")
			got[c.id+" "+words[0]+" "+words[1]] = true
			if id := int(words[1][0] - '0'); words[0] == "refund" && words[2] != fmt.Sprint(r.tables["refunds"][id]["amount"]) {
				t.Fatalf("%s has %s, and the row is %v", c.id, step, r.tables["refunds"][id])
			}
		}
		if !maps.Equal(got, r.facts()) {
			t.Fatalf("the steps add up to %v, and the rows to %v", got, r.facts())
		}
	}
	if undone < 50 {
		t.Errorf("only %d steps were taken back", undone)
	}
}

func TestAKeyMayComeAgainWithAnotherRow(t *testing.T) {
	r := newRig(t, shop)
	r.must(r.joiner.Load(t.Context(), r.world, nil))
	var inserted []bool
	for _, to := range []row{{"status": "done", "order_id": 1}, {"status": "open", "order_id": 1}, nil, {"status": "open", "order_id": 1}, {"status": "done", "order_id": 1}} {
		r.begin()
		r.set("payments", 5, to)
		r.deliver()
	}
	for _, s := range r.steps {
		inserted = append(inserted, s.Once.Inserted)
	}
	if r.take(); !slices.Equal(inserted, []bool{true, false, false}) || !slices.Equal(r.forgotten, []string{"o1"}) {
		t.Errorf("inserted: %v; told to forget: %v", inserted, r.forgotten)
	}
}

func TestARowWithANewKeyCountsOnce(t *testing.T) {
	for old, bad := range map[string]int{`{"id":5,"status":"done","order_id":1}`: 0, "null": 1} {
		r := newRig(t, shop)
		r.must(r.joiner.Load(t.Context(), r.world, nil))
		r.begin()
		r.behind[0] = []source.Record{{
			JSON: `{"op":"u","before":` + old + `,"after":{"id":6,"status":"done","order_id":1},"source":{"table":"payments"}}`, Table: "payments", NewKey: true,
		}}
		if r.deliver(); len(r.steps) > 0 || len(r.bad) != bad {
			t.Errorf("with the old row %s: %v, %q", old, r.steps, r.bad)
		}
	}
}

func TestTheDeletionOfAChildIsNotOlderThanWhatFollowsIt(t *testing.T) {
	r := newRig(t, `
name: shop
source: {postgres: {tables: [orders, payments]}}
steps:
  - {spec: order, table: orders, id: e.after.id, state: e.after.status}
  - {spec: order, table: payments, id: e.after.order_id, action: '"add"', data: {row: e.after.id}, on_delete: {action: remove}}`)
	r.must(r.joiner.Load(t.Context(), r.world, nil))
	r.tables["payments"][5], r.tables["orders"][2] = row{"id": 5, "order_id": 1}, row{"id": 2}
	r.begin()
	r.set("orders", 2, nil)
	r.set("payments", 5, nil)
	r.set("payments", 6, row{"order_id": 1})
	if r.deliver(); strings.Join(r.take(), ", ") != "1 remove 5, 1 add 6, 2" {
		t.Error(r.steps)
	}
}

func TestExistingRowsMayStillGetTheirKeys(t *testing.T) {
	r := newRig(t, shop)
	r.begin()
	r.set("payments", 1, row{"status": "done", "order_id": nil})
	r.set("payments", 2, row{"status": "done", "order_id": nil})
	r.adopt(source.Adoption{})
	r.begin()
	r.set("payments", 1, row{"status": "done", "order_id": 7})
	r.deliver()
	if r.joiner.Expire(time.Now().Add(2 * linkPatience)); len(r.bad) != 1 || !strings.HasPrefix(r.bad[0], "payments, existing row, id=2: ") {
		t.Error(r.bad)
	}
}

func TestTruncateCountsAsNotCheckedWhereADeletionIsAStep(t *testing.T) {
	r := newRig(t, shop)
	r.must(r.joiner.Load(t.Context(), r.world, nil))
	for _, table := range []string{"parcels", "refunds", "refunds", "orders"} {
		r.joiner.Truncate(table)
	}
	for range 2 {
		r.begin()
		r.deliver()
	}
	if len(r.bad) != 1 || !strings.HasPrefix(r.bad[0], "TRUNCATE of refunds: ") {
		t.Error(r.bad)
	}
}
