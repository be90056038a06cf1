package guess

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/testkit/tables"
)

// planOf guesses for the first table, after a watch with some changes.
func planOf(text string, o Options, changes ...string) (*Guards, error) {
	db := tables.New(text)
	p, err := New(db.Tables[0], db.Tables, o, db.Sample)
	if err != nil {
		return nil, err
	}
	err = p.Observe(db.Watch(strings.Join(changes, "\n")), time.Time{})
	if err != nil {
		return nil, err
	}
	return p.Survey(), nil
}

func summary(p *Guards) string {
	var lines []string
	for _, n := range p.Mapped() {
		line := n.Table.Name
		if n.Parent != nil {
			line += " of " + n.Parent.Name
		}
		parts := [][2]string{
			{"status", strings.Join(n.StateColumns(), ",")}, {"amount", n.Amount()}, {"counts", strings.Join(n.Counts(), ",")}, {"time", n.Time},
		}
		for _, part := range parts {
			if part[1] != "" {
				line += " " + part[0] + "=" + part[1]
			}
		}
		if h := n.History; h != nil {
			line += fmt.Sprint(" history=", h.Table.Name, h.Lives, h.Unused)
		}
		lines = append(lines, line)
	}
	var left []string
	for _, o := range p.Unmapped() {
		left = append(left, "without "+o.Table.Name)
	}
	return strings.Join(append(lines, sortedSet(left)...), "\n")
}

const rails = `
orders: *id user_id state:text='cart' payment_state:text? item_total:decimal total:decimal payment_total:decimal item_count
+ 1 1 complete paid 8 10 10 1; 2 1 cart - 5 5 0 1
line_items: *id order_id? variant_id quantity price:decimal cost_price:decimal?
+ 1 1 7 2 4 3
payments: *id order_id? amount:decimal state:text deleted_at:localtime?
+ 1 1 10 completed; 2 1 10 failed
refunds: *id payment_id amount:decimal created_at:localtime
+ 1 1 3
comments: *id order_id body:text
+ 1 1 hello
users: *id status:text last_order_id>orders?
purchase_orders: *id
state_changes: *id name:text previous_state:text? next_state:text stateful_id stateful_type:text
+ 1 order cart address 1 Shop::Order; 2 payment - paid 1 Shop::Order; 3 order address complete 1 Shop::Order; 4 payment checkout completed 1 Shop::Payment`

func TestStyles(t *testing.T) {
	for name, c := range map[string]struct {
		tables, want string
		options      Options
		inMapping    []string
	}{
		"Rails, without foreign keys": {tables: rails, want: `
orders status=state amount=total history=state_changes[[cart address complete]]
line_items of order amount=quantity*price
payments of order status=state amount=amount counts=completed history=state_changes[[checkout completed]]
refunds of payment amount=amount
without comments
without state_changes
without users`,
			inMapping: []string{`once: e.after.order_id != null && e.after.deleted_at == null && e.after.state == "completed"`}},
		"options overrule": {tables: rails, options: Options{
			Status: map[string]string{"": "payment_state", "payments": None}, Amount: map[string]string{"": "item_total+payment_total", "line_items": "cost_price"},
			Time: map[string]string{"refunds": "created_at"}, History: map[string]string{"": None}, Children: map[string]string{"comments": ""},
		}, want: `
orders status=payment_state amount=item_total+payment_total
line_items of order amount=cost_price
payments of order amount=amount
comments of order
refunds of payment amount=amount time=created_at
without state_changes
without users`,
			inMapping: []string{"refunds: {payment: payment_id -> payments(id)}", "string(e.after.payment.order_id)", `e.after.payment_state == null ? "none"`, "time: e.after.created_at"}},
		"options leave out": {tables: rails, options: Options{Without: []string{"refunds", "public.line_items", "state_changes"}, Counts: map[string]string{"payments": "failed,void"}}, want: `
orders status=state amount=total
payments of order status=state amount=amount counts=failed,void
without comments
without line_items
without refunds
without state_changes
without users`},
		"Django": {tables: `
shop_order: *id status:text billing_state:text billing_city:text total_gross_amount:decimal total_net_amount:decimal
+ 1 fulfilled CA Fresno 12 10
shop_historicalorder: id status:text *history_id history_date:time
+ 1 paid 10; 1 draft 8; 1 fulfilled 11; 1 draft 9
shop_order_tags: *id order_id>shop_order tag_id>shop_tag
shop_tag: *id name:text
shop_orderitem: *id order_id>shop_order qty
+ 1 1 2
shop_payout: *id order_id>shop_order amount:decimal created:time
+ 1 1 5`, want: `
shop_order status=status amount=total_gross_amount history=shop_historicalorder[[draft paid fulfilled]]
shop_orderitem of shop_order amount=qty
shop_payout of shop_order amount=amount
without shop_historicalorder
without shop_order_tags
without shop_tag`},
		"TypeORM": {tables: `
order: *id state:text subTotal subTotalWithTax shipping shippingWithTax
+ 1 Shipped 100 120 12 12; 2 PaymentSettled 200 240 12 12; 3 Cancelled 0 0 0 0; 4 Refunded 10 12 0 0
history_entry: *id type:text data:text orderId>order?
+ 1 ORDER_STATE {"from":"Created","to":"PaymentSettled"} 1; 2 PAYMENT_STATE {"from":"Created","to":"Settled"} 1; 3 ORDER_STATE {"from":"Packed","to":"Shipped"} 1
order_fulfillments_fulfillment: *orderId>order *fulfillmentId>fulfillment
+ 1 1; 1 2; 2 3
fulfillment: *id state:text
+ 1 Shipped; 2 Pending; 3 Delivered
order_channels_channel: *orderId>order *channelId>channel
+ 1 1; 2 1
channel: *id status:text
payment: *id amount state:text orderId>order?
+ 1 132 Settled 1; 2 252 Settled 2; 3 99 Settled 3; 4 12 Settled 4
refund: *id items shipping total state:text paymentId>payment
+ 1 8 2 10 Settled 1
session: *id activeOrderId>order?`, want: `
order status=state amount=subTotalWithTax history=history_entry[[Created PaymentSettled  Packed Shipped]]
order_fulfillments_fulfillment of order
payment of order status=state amount=amount counts=Settled
fulfillment of order_fulfillment_fulfillment status=state counts=Delivered,Shipped
refund of payment status=state amount=total counts=Settled
without channel
without history_entry
without order_channels_channel
without session`,
			inMapping: []string{"id -> order_fulfillments_fulfillment(fulfillmentId)}"}},
		"Prisma, with enums and uuids": {tables: `
Booking: *id:uuid bookingStatus:PENDING|CONFIRMED totalCents in:text
+ a CONFIRMED 9
Payment: *id:uuid bookingId:uuid>Booking status:NOT_PAID|SUCCEEDED|PARTIALLY_REFUNDED amount~due? amount~in~cents
+ b a SUCCEEDED 0 9
Refund: *id:uuid bookingId:uuid>Booking paymentId:uuid>Payment amountCents createdAt:time
+ c a b 4`, want: `
Booking status=bookingStatus amount=totalCents
Payment of booking status=status amount=amount in cents counts=PARTIALLY_REFUNDED,SUCCEEDED
Refund of payment amount=amountCents`,
			inMapping: []string{`e.after["amount in cents"]`}},
		"Laravel, with a lookup table and integer codes": {tables: `
orders: *id order_status_id>order_statuses grand_total:decimal payment_id>payments?
+ 1 2 9 1
order_statuses: *id name:text
+ 1 new; 2 paid
order_status_histories: *id:uuid order_id>orders order_status_id>order_statuses created_at:localtime
+ a 1 2 2026-02-01; b 1 1 2026-01-01
payments: *id status amount:decimal
+ 1 1 9; 2 1 9; 3 0 9
offer_order: order_id>orders offer_id>offers
+ 1 1; 1 1
offers: *id status:text
+ 1 active`, want: `
orders status=order_status_id amount=grand_total history=order_status_histories[[new paid]]
payments of order status=status amount=amount counts=1
without offer_order
without offers
without order_status_histories
without order_statuses`,
			inMapping: []string{`{"1": "new", "2": "paid"}[?string(e.after.order_status_id)]`, "payments: {order: id -> orders(payment_id)}", `string(e.after.status) == "1"`}},
		"composite keys": {tables: `
claims: *tenant *no stage:text='filed'
+ 1 1 paid
claim_log: *id tenant>claims.tenant claim_no>claims.no to_stage:text status:text
+ 1 1 1 x checked; 2 1 1 x paid
payouts: *id claim_no>claims.no tenant>claims.tenant value:decimal
+ 1 1 1 5`, want: `
claims status=stage history=claim_log[[filed checked paid]]
payouts of claim amount=value
without claim_log`,
			inMapping: []string{`"claim-" + string(e.after.tenant) + ":" + string(e.after.claim_no)`}},
		"link tables without foreign keys, and a refund three hops away": {tables: `
order: *id:text status:pending|completed
+ o pending
order_payment_collection: id:text *order_id:text *payment_collection_id:text created_at:time deleted_at:time?
+ l o c
payment_collection: *id:text status:not_paid|completed amount:decimal refunded_amount:decimal
+ c completed 9 2
payment: *id:text payment_collection_id:text amount:decimal
+ p c 9
refund: *id:text payment_id:text amount:decimal
+ r p 2`, want: `
order status=status
order_payment_collection of order
payment_collection of order_payment_collection status=status amount=amount counts=completed
payment of payment_collection amount=amount
refund of payment amount=amount`},
		"a history with a row for each changed column": {tables: `
tickets: *id status_id>ticket_statuses
+ 1 3
ticket_statuses: *id name:text
+ 1 new; 2 closed; 3 reopened
journals: *id subject_id subject_type:text
+ 1 1 Ticket; 2 1 Ticket; 3 1 Wiki
journal_details: *id journal_id prop_key:text old_value:text value:text
+ 1 1 status_id 1 2; 2 1 priority_id 7 8; 3 2 status_id 2 3; 4 3 status_id 3 1`, want: `
tickets status=status_id history=journal_details[[new closed reopened]]
without journal_details
without journals
without ticket_statuses`},
		"a history in YAML": {tables: `
loans: *id state:text
+ 1 repaid
versions: *id item_type:text item_id object_changes:text
+ 1 Loan 1 state:~[asked,~open]; 2 Loan 1 state:~[open,~repaid]`, want: "loans status=state history=versions[[asked open repaid]]\nwithout versions"},
		"links that only the values show": {tables: `
orders: *id:uuid number:text status:text
+ a N1 paid
payments: *id order_number:text amount
+ 1 N1 5
fees: *id subject:uuid amount
+ 1 a 5
fines: *id subject:uuid amount
+ 1 b 5
charges: *id owner_type:text owner_id:uuid amount
+ 1 Account b 5`, want: `
orders status=status
payments of order amount=amount
fees of order amount=amount
without charges`},
		"keys are no amounts": {tables: "bills: *id status:text tax>rates fee_code\n+ 1 open 3 4\nrates: *id", want: "bills status=status\nwithout rates"},
		"a log about something else": {tables: "jobs: *id status:text\n+ 1 done\njob_events: *id job_id>jobs status:text\n+ 1 1 200",
			want: "jobs status=status history=job_events[]its entries do not end in the states of their rows\nwithout job_events"},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := planOf(c.tables, c.options)
			if err != nil {
				t.Fatal(err)
			}
			if got := summary(p); got != strings.TrimSpace(c.want) {
				t.Errorf("got\n%s\nwant%s", got, c.want)
			}
			text := p.Mapping()
			if _, err := mapping.Parse("mapping.yaml", text); err != nil {
				t.Errorf("%v\n%s", err, text)
			}
			for _, part := range c.inMapping {
				if !strings.Contains(string(text), part) {
					t.Errorf("the mapping lacks %s:\n%s", part, text)
				}
			}
		})
	}
}

func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		tables, want string
		options      Options
	}{
		{tables: "links: *id order_id", want: "public.links has no status column"},
		{tables: "jobs: status:text", want: "has no primary key"},
		{rails, `--status: orders has no column "stat": did you mean "state"?`, Options{Status: map[string]string{"": "stat"}}},
		{rails, `--status: it is given twice for orders, as "state" and as "total"`, Options{Status: map[string]string{"": "state", "orders": "total"}}},
		{rails, "--amount: the column state of orders has the type text", Options{Amount: map[string]string{"": "total+state"}}},
		{rails, `--without: there is no table "refund" beside orders: did you mean "refunds"?`, Options{Without: []string{"refund"}}},
		{rails, "--without: name a child table", Options{Without: []string{"orders"}}},
		{rails, "--child: no key of purchase_orders leads to a table of the workflow", Options{Children: map[string]string{"purchase_orders": ""}}},
		{rails, "--status: users is no table of the workflow: add --child users", Options{Status: map[string]string{"users": "status"}}},
		{rails, "--counts: refunds needs a status column", Options{Counts: map[string]string{"refunds": "done"}}},
		{rails, "--history: comments has no column that leads to orders, or none with a state", Options{History: map[string]string{"": "comments"}}},
	} {
		_, err := planOf(c.tables, c.options)
		_, ofOption := errors.AsType[OptionError](err)
		if err == nil || !strings.Contains(err.Error(), c.want) || ofOption != strings.HasPrefix(c.want, "--") {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}

func TestAColumnWithManyValuesIsNoStatus(t *testing.T) {
	tables := "jobs: *id state:text"
	for i := range maxStates + 1 {
		tables += fmt.Sprintf("\n+ %d s%[1]d", i)
	}
	if _, err := planOf(tables, Options{}); err == nil || !strings.Contains(err.Error(), `if "state" is one, name it with --status`) {
		t.Errorf("got %v", err)
	}
	if _, err := planOf(tables, Options{Status: map[string]string{"": "state"}}); err != nil {
		t.Error(err)
	}
}

func TestAPartOfANameLinksATableOnlyIfRowsDo(t *testing.T) {
	const shop = `orders: *id status:text
+ 1 new; 2 paid
order_transactions: *id order_id>orders amount:decimal status:text
+ 1 2 10 settled
`
	for _, c := range []struct {
		child string
		o     Options
		taken bool
	}{
		{child: "runs: *id transaction_id state:text"},
		{child: "runs: *id transaction_id state:text", o: Options{Children: map[string]string{"runs": ""}}, taken: true},
		{child: "runs: *id transaction_id state:text\n+ 1 1 done", taken: true},
		{child: "runs: *id transaction_id>order_transactions state:text", taken: true},
		{child: "runs: *id order_transaction_id state:text", taken: true},
		{child: "order_runs: *id transaction_id state:text", taken: true},
	} {
		db := tables.New(shop + c.child)
		p, err := New(db.Tables[0], db.Tables, c.o, db.Sample)
		if err != nil {
			t.Fatal(err)
		}
		if taken := len(p.Nodes) == 3; taken != c.taken || !taken && !strings.Contains(fmt.Sprint(p.LeftOut), "runs") {
			t.Errorf("%s leaves out %v", c.child, p.LeftOut)
		}
	}
}

func TestAChildWithoutAKeyIsNamedWithAdviceThatWorks(t *testing.T) {
	const tables = "orders: *shop *no status:text total\n+1 1 paid 5\npayments: *id store order_no amount\n+1 1 1 5"
	const advice = "columns for (shop, no) of orders, as in --child payments=COLUMN,COLUMN"
	p, err := planOf(tables, Options{})
	if err != nil || !strings.Contains(fmt.Sprint(p.LeftOut), advice) {
		t.Errorf("without an option: %v, %v", p, err)
	}
	_, err = planOf(tables, Options{Children: map[string]string{"payments": "order_no"}})
	if !strings.Contains(fmt.Sprint(err), advice) {
		t.Errorf("with too few columns: %v", err)
	}
	p, err = planOf(tables, Options{Children: map[string]string{"payments": "store,order_no"}})
	if err != nil || !strings.Contains(string(p.Mapping()), `string(e.after.store) + ":" + string(e.after.order_no)`) {
		t.Errorf("with both columns: %v, %v", p, err)
	}
}

func TestAStatusInTheIdentityIsRefused(t *testing.T) {
	_, err := planOf("jobs: *id *status:text\n+1 queued; 2 done", Options{})
	if !strings.Contains(fmt.Sprint(err), "would be a new instance") {
		t.Error(err)
	}
}
