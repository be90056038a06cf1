//go:build e2e && linux

package e2e

import (
	"maps"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
)

const (
	paymentsSQL = `
create table orders (id int primary key, status text default 'placed');
create table payments (id int primary key, order_id int references orders, status text default 'pending', tries int default 0, receipt text);
create publication spex_payments for table orders, payments`
	paymentsMapping = `
name: payments
source: {postgres: {tables: [orders, payments]}}
steps:
  - {spec: order, table: orders, id: '"order-" + string(e.after.id)', state: e.after.status, begins: e.op == "c"}
  - {spec: order, table: payments, once: "true", id: '"order-" + string(e.after.order_id)', action: '"authorize"'}
  - {spec: order, table: payments, once: e.after.status == "settled", id: '"order-" + string(e.after.order_id)', action: '"capture"',
     ignore: [pending]}
  - {spec: order, table: payments, once: e.after.receipt != null, id: '"order-" + string(e.after.order_id)', action: '"receipt"'}
  - {spec: order, table: payments, id: '"order-" + string(e.after.order_id)', action: '"save"'}
`
	paymentsSpec = `
name: order
model: specification
transitions: [[placed, ship, shipped], {action: [authorize, capture, receipt, save], in: any}]
rules:
  - {name: captured, action: ship, require: count.capture > 0}
`
)

// TestPostgresPayments ships orders whose payments begin as pending, a status that the mapping ignores. A status that it does not know
// may be a capture.
func TestPostgresPayments(t *testing.T) {
	t.Parallel()
	const (
		insert = "insert into payments (id, order_id) values (#, #)"
		retry  = "update payments set tries = tries + 1 where id = #"
		settle = "update payments set status = 'settled' where id = #"
		booked = "insert into payments (id, order_id, status) values (#, #, 'booked')"
		rename = "update payments set status = 'booked' where id = #"
	)
	// Each text of a story is one transaction.
	stories := map[string]struct {
		transactions []string
		verdict      string
	}{
		"1":  {[]string{insert, settle}, "fine"},
		"2":  {[]string{insert, retry, settle, retry}, "fine"},
		"3":  {[]string{insert + ";" + settle}, "fine"},
		"4":  {[]string{insert, rename, settle}, "fine"},
		"5":  {[]string{insert}, "proved"},
		"6":  {[]string{insert, retry, retry}, "proved"},
		"7":  {[]string{insert + ";" + retry}, "proved"},
		"8":  {[]string{"insert into payments (id) values (#)", "update payments set order_id = # where id = #"}, "proved"},
		"9":  {[]string{insert, rename}, "possible"},
		"10": {[]string{insert, retry, rename, retry}, "possible"},
		"11": {[]string{insert + ";" + rename + ";" + retry}, "possible"},
		"12": {[]string{insert, "update payments set status = 'booked', receipt = 'r' where id = #"}, "possible"},
		"13": {[]string{booked}, "possible"},
		"14": {[]string{booked, retry, settle}, "fine"},
	}
	for _, identity := range []string{"default", "full"} {
		t.Run("replica identity "+identity, func(t *testing.T) {
			t.Parallel()
			d := startDatabase(t)
			d.sql("%s; alter table payments replica identity %s", paymentsSQL, identity)
			d.sql("insert into orders values (20), (21); insert into payments values (20, 20, 'pending'), (21, 21, 'booked')")
			d.spex.spex("spec", "apply", d.write("order.yaml", paymentsSpec))
			ingest := d.shell("spex ingest " + d.write("payments.yaml", paymentsMapping))
			d.await("ingest to follow", func() bool { return strings.Contains(ingest.output(), "following changes") })

			d.sql("update orders set status = 'shipped'")
			want := map[string]string{"order-20": "proved", "order-21": "unchecked"}
			for number, story := range stories {
				d.sql("insert into orders values (%s)", number)
				for _, transaction := range story.transactions {
					d.sql("%s", strings.ReplaceAll(transaction, "#", number))
				}
				d.sql("update orders set status = 'shipped' where id = %s", number)
				want["order-"+number] = story.verdict
			}
			d.awaitSlot()

			if got := verdictsOfOrders(d); !maps.Equal(got, want) {
				t.Errorf("got  %v\nwant %v", got, want)
			}
			expectParts(t, ingest.output(), "e.after.status has a value that no step knows")
		})
	}
}

// verdictsOfOrders says for each instance whether it has a proved deviation, only a possible one, an unchecked rule, or none of these.
func verdictsOfOrders(d *database) map[string]string {
	verdicts := map[string]string{}
	for order, err := range d.spex.dial().List(d.Context(), client.ListFilter{}) {
		switch {
		case err != nil:
			d.Fatal(err)
		case len(order.BrokenRules) > 0 || order.OffModel:
			verdicts[order.Id] = "proved"
		case len(order.GetPossibleDeviations()) > 0:
			verdicts[order.Id] = "possible"
		case len(order.GetUncheckedRules()) > 0:
			verdicts[order.Id] = "unchecked"
		default:
			verdicts[order.Id] = "fine"
		}
	}
	return verdicts
}
