package mapping

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

const (
	shopSource = "name: m\nsource: {postgres: {tables: [public.orders, payments, refunds]}}\n"
	shopKeys   = "keys:\n  refunds: {payment: payment_id -> payments(id)}\n  payments: {order: 'shop, order_no -> public.orders(shop, no)'}\n"
)

func TestMistakesAboutRows(t *testing.T) {
	const refund = "steps:\n- {spec: order, table: refunds, id: e.after.id, "
	for text, want := range map[string]string{
		"name: m\nsource: {kafka: {brokers: [b], topics: [t]}}\n" + shopKeys:                  "keys cannot be used with Kafka: topics have no common order of commits",
		"name: m\nsource: {jsonl: {file: f}}\n" + refund + `once: true, action: '"a"'}`:       "once cannot be used with JSON Lines",
		"name: m\nsource: {postgres: {tables: [a.refunds, b.refunds]}}\n" + shopKeys:          "cannot tell the tables a.refunds and b.refunds apart",
		shopSource + "keys: {refunds: {payment: payments.id}}":                                "write COLUMN -> TABLE(COLUMN)",
		shopSource + "keys: {refunds: {payment: payment_id -> payment(id)}}":                  `m.yaml:3:27: the source has no table "payment" (did you mean "payments"?)`,
		shopSource + "keys: {refunds: {payment: 'a, b -> payments(id)'}}":                     "other numbers of columns",
		shopSource + shopKeys + "steps: [{spec: order, id: e.after.payment.id, state: e.op}]": "id follows the key payment, and its step has no table (add table: refunds)",
		shopSource + shopKeys + refund + "state: e.before.payment.status}":                    "keys count as they are at the commit",
		shopSource + refund + `once: true, when: true, action: '"a"'}`:                        "both once and when",
		shopSource + refund + `once: true, state: '"a"'}`:                                     "a step with once cannot have state",
		shopSource + refund + `once: true, action: e.after.kind}`:                             "must be a fixed text",
		shopSource + refund + `once: e.before.done, action: '"a"'}`:                           "once reads e.before",
		shopSource + refund + `once: true, action: '"a"', on_delete: forget}`:                 "is skip, or has only an action",
		shopSource + refund + `action: '"a"', opening: {a: {}}}`:                              "a step with opening has no state",
		shopSource + refund + `state: e.after.s, opening: {a: {data: {n: e.op}}}}`:            "data.n reads e.op",
		shopSource + `steps: [{spec: order, id: e.after.id, once: true, action: '"a"'}]`:      "a step with once has no table",
		shopSource + refund + `once: true, action: '"a"'}` + refund[6:] + `action: '"a"'}`:    `m.yaml:5: the action "a" is also that of the step with once in line 4`,
	} {
		if _, err := Parse("m.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot %v, want %s", text, err, want)
		}
	}
}

func parsed(t *testing.T, text string) *Mapping {
	t.Helper()
	m, err := Parse("m.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestOnlyKeptTablesNeedTheirOldValues(t *testing.T) {
	for steps, want := range map[string]string{
		`{spec: order, table: refunds, once: e.after.done, id: e.after.payment_id, action: '"a"'}`:                 "refunds.done refunds.payment_id",
		`{spec: order, table: refunds, id: e.after.payment.order_no, action: '"a"'}`:                               "payments.id(old) payments.order_no(old) refunds.payment_id",
		`{spec: order, table: refunds, once: true, id: e.after.payment_id, action: '"a"', on_delete: {action: b}}`: "refunds.payment_id(old)",
		`{spec: order, table: refunds, once: true, id: e.after.payment.order.code, action: '"a"'}`: "orders.code(old) orders.no(old) orders.shop(old) " +
			"payments.id(old) payments.order_no(old) payments.shop(old) refunds.payment_id(old)",
	} {
		old := map[string]bool{}
		for _, n := range parsed(t, shopSource+shopKeys+"steps: ["+steps+"]").needs() {
			old[n.Table+"."+n.Column] = old[n.Table+"."+n.Column] || n.Old
		}
		var got []string
		for name, isOld := range old {
			got = append(got, name+map[bool]string{true: "(old)"}[isOld])
		}
		if slices.Sort(got); strings.Join(got, " ") != want {
			t.Errorf("%s needs %s, want %s", steps, got, want)
		}
	}
}

func TestAChangeFollowsKeys(t *testing.T) {
	p := parsed(t, shopSource+shopKeys+`steps:
  - {spec: refund, table: refunds, id: '"r" + string(e.after.id)', state: e.after.status}
  - {spec: order, table: refunds, id: '"o" + string(e.after.payment.order_no)', action: '"note"'}
  - {spec: order, table: orders, id: '"o" + string(e.after.no)', state: e.after.status}`).NewMapper()
	for name, c := range map[string]struct {
		payments []jsonrecords.Value
		want     string
	}{
		"one row":                 {[]jsonrecords.Value{`{"order_no":7}`}, "r1 o7 <nil>"},
		"each instance once":      {[]jsonrecords.Value{`{"order_no":7}`, `{"order_no":8}`, `{"order_no":7}`}, "r1 o7 o8 <nil>"},
		"no row":                  {nil, "r1 id (m.yaml:8): e.after.payment.order_no is missing or null"},
		"null is not a name":      {[]jsonrecords.Value{`{"order_no":null}`}, "r1 id (m.yaml:8): e.after.payment.order_no is missing or null"},
		"from a parent downwards": {slices.Repeat([]jsonrecords.Value{`{"order_no":7}`}, MaxJoined+1), "r1 m.yaml:8: " + errFanOut.Error()},
	} {
		record := &source.Record{JSON: `{"op":"c","after":{"id":1,"status":"new","payment_id":5,"payment":"a column"},"source":{"table":"refunds"}}`}
		steps, err := p.MapJoined(record, func(*Key, jsonrecords.Value) []jsonrecords.Value { return c.payments })
		got := ""
		for _, step := range steps {
			got += step.Id + " "
		}
		if got += fmt.Sprint(err); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestAReleasedMappingKeepsTheTextNull(t *testing.T) {
	p := mapperOf(t, `steps: [{spec: job, id: '"j" + string(e.id)', state: e.s}]`)
	steps, err := p.Map(&source.Record{JSON: `{"id":null,"s":"a"}`})
	if warnings := p.TakeWarnings(); err != nil || steps[0].Id != "jnull" || len(warnings) != 1 || !strings.Contains(warnings[0], "all such records name one instance") {
		t.Error(steps, err, warnings)
	}
}

func TestFormerSeedsUndoOnlyARename(t *testing.T) {
	const before = shopSource + shopKeys + `steps:
  - {spec: order, table: refunds, once: true, id: e.after.payment.order_id, action: '"refund"', data: {amount: e.after.amount}}
`
	want := parsed(t, before).seeds()
	for _, c := range []struct {
		old, edit, table, was, is string
		same                      bool
	}{
		{".amount", ".cents", "refunds", "amount", "cents", true},
		{".order_id", ".sale_id", "payments", "order_id", "sale_id", true},
		{"payment_id", "charge_id", "refunds", "payment_id", "charge_id", true},
		{".amount", ".cents / 100.0", "refunds", "amount", "cents", false},
		{".amount", ".cents", "parcels", "amount", "cents", false},
	} {
		got := parsed(t, strings.Replace(before, c.old, c.edit, 1)).formerSeeds(map[[2]string]string{{c.table, c.is}: c.was})
		if slices.Equal(got, want) != c.same {
			t.Errorf("%+v: the former seeds are %d, and those of the mapping before %d", c, got, want)
		}
	}
}

// Spex keeps the seeds, and the keys of rows that are made of them.
func TestSeedsStay(t *testing.T) {
	const step = "steps: [{spec: order, table: refunds, once: e.after.done, id: e.after.payment.order_no, action: '\"a\"'}]"
	seeds := parsed(t, shopSource+shopKeys+step).seeds()
	if !slices.Equal(seeds, []uint32{614018409, 1782939454}) {
		t.Errorf("the name and the seed are %d", seeds)
	}
	if renamed := parsed(t, shopSource+strings.Replace(shopKeys, "payment_id", "charge_id", 1)+step).seeds(); renamed[0] != seeds[0] || renamed[1] == seeds[1] {
		t.Errorf("with a renamed column they are %d: only the seed must change", renamed)
	}
}

func TestATableThatGetsInstancesIsReadAgain(t *testing.T) {
	const steps = "steps:\n- {spec: order, table: refunds, id: e.after.payment.order_no, action: e.op}\n"
	before := parsed(t, shopSource+shopKeys+steps).seeds()
	if after := parsed(t, shopSource+shopKeys+steps+"- {spec: payment, table: payments, id: e.after.id, state: e.after.status}").seeds(); slices.Equal(before, after) {
		t.Errorf("the seeds stay %d", after)
	}
}

func TestAnUpdateSaysThatItsRowHasExisted(t *testing.T) {
	const old = `{"id":1,"status":"cancelled","kind":"draft"}`
	for _, c := range []struct{ when, op, before, want string }{
		{"true", "u", old, "true cancelled"},
		{`e.source.table == "orders"`, "u", "null", "true "},
		{"true", "c", "null", "false "},
		{`e.after.kind == "shop"`, "u", old, "false "}, // it has just become an instance
		{`e.after.kind == "shop"`, "u", "null", "false "},
		{`e.after.kind != "test"`, "u", old, "true cancelled"},
	} {
		p := parsed(t, shopSource+"steps: [{spec: order, id: e.after.id, state: e.after.status, when: '"+c.when+"'}]").NewMapper()
		steps, err := p.Map(&source.Record{JSON: `{"op":"` + c.op + `","before":` + c.before + `,"after":{"id":1,"status":"active","kind":"shop"},"source":{"table":"orders"}}`})
		if err != nil || fmt.Sprint(steps[0].Reading.GetExisted(), " ", steps[0].Reading.GetEarlierState()) != c.want {
			t.Errorf("%+v: %v, %v", c, steps, err)
		}
	}
}

func TestOnceNeedsTheValuesThatItNames(t *testing.T) {
	var values []string
	for _, n := range parsed(t, shopSource+`steps: [{spec: order, table: refunds, once: 'e.after.status in ["paid", "sent"] && e.after.n > 0', id: e.after.id, action: '"a"'}]`).needs() {
		if n.Value != "" {
			values = append(values, n.Column+"="+n.Value)
		}
	}
	if !slices.Equal(values, []string{"status=paid", "status=sent"}) {
		t.Error(values)
	}
}

// A source of rows writes SQL's NULL as null, and so is a key that leads to no row.
func TestNullInJoinedRowsTakesTheDefault(t *testing.T) {
	const data = `{fee: 'e.after.?fee.orValue(1)', tip: 'e.after.payment.?tip.orValue(2)', row: 'size(e.after.?payment.orValue({}))'}`
	p := parsed(t, shopSource+shopKeys+`steps: [{spec: order, table: refunds, id: e.after.id, action: '"a"', data: `+data+"}]").NewMapper()
	refund := &source.Record{JSON: `{"op":"c","source":{"schema":"public","table":"refunds"},"after":{"id":7,"payment_id":5,"fee":null}}`}
	for want, payments := range map[string][]jsonrecords.Value{
		"map[fee:1 row:2 tip:0]": {`{"id":5,"tip":0}`},
		"map[fee:1 row:2 tip:2]": {`{"id":5,"tip":null}`},
		"map[fee:1 row:0 tip:2]": nil,
	} {
		steps, err := p.MapJoined(refund, func(*Key, jsonrecords.Value) []jsonrecords.Value { return payments })
		if err != nil || len(steps) != 1 || fmt.Sprint(steps[0].Data) != want {
			t.Errorf("got %v, %v, want %s", steps, err, want)
		}
	}
}
