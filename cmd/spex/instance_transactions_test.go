package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const attachedBill = `name: bill
model: specification
data: {total: number, amount: number, price: number, quantity: number}
transitions:
  - {from: open, action: paid, to: paid}
  - {action: row, in: any}
  - {action: edit_total, in: any}
  - {action: edit_total_and_state, in: [open]}
  - {action: add_payment, in: any}
  - {action: remove_payment, in: any}
  - {action: add_line, in: any}
  - {action: remove_line, in: any}
  - {action: post held to sent, in: any}
  - {action: commit, in: any}
rules:
  - {name: within, action: commit, when: count.row > 0, require: sum.add_payment.amount - sum.remove_payment.amount <= last.row.total}
  - {name: lines, action: commit, require: "sum(add_line, data.quantity * data.price) - sum(remove_line, data.quantity * data.price) >= 0"}
`

// billDatabase sends transactions as spex ingest does with the files of spex attach.
type billDatabase struct {
	session
	t                  *testing.T
	client             *client.Client
	commits, positions uint64
}

func newBillDatabase(t *testing.T, specification string) *billDatabase {
	s := presentSession(t)
	s.write("bill.yaml", specification)
	s.says("spec apply bill.yaml", 0)
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.sh.env["SPEX_ADDR"]}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &billDatabase{session: s, t: t, client: c}
}

// commit sends one transaction. A step is "ACTION: FIELD=VALUE ...", or "begins", "adopted", "resync" or "to" with ": STATE".
func (d *billDatabase) commit(id string, steps ...string) {
	d.t.Helper()
	d.commits++
	at := serverEpoch.Add(-time.Hour + time.Duration(d.commits)*2*time.Second)
	var requests []*spexv1.TransitionRequest
	for _, step := range append(steps, "commit") {
		d.positions++
		r := &spexv1.TransitionRequest{
			Spec: "bill", Id: id, EventTime: timestamppb.New(at), Transaction: &typesv1.Transaction{Id: fmt.Sprint(d.commits)},
			Position: &typesv1.Position{Source: "db", Major: d.commits, Minor: d.positions << 8, Global: true},
		}
		switch action, rest, _ := strings.Cut(step, ": "); action {
		case "begins", "adopted", "resync", "to":
			r.ToState, r.Begins, r.Snapshot, r.Resync = rest, action == "begins", action == "adopted", action == "resync"
		case "commit":
			r.Action, r.EventTime = action, timestamppb.New(at.Add(time.Nanosecond))
		default:
			r.Action, r.Data = action, map[string]string{}
			for field := range strings.FieldsSeq(rest) {
				name, value, _ := strings.Cut(field, "=")
				r.Data[name] = value
			}
		}
		r.Reading = &typesv1.Reading{First: true, Last: true, Mapping: 1, Database: 1, CommitTime: r.EventTime.AsTime().UnixNano()}
		requests = append(requests, r)
	}
	if _, err := d.client.TransitionBatch(d.t.Context(), requests); err != nil {
		d.t.Fatal(err)
	}
}

func TestAHistoryHasOneLineForEachTransaction(t *testing.T) {
	d := newBillDatabase(t, attachedBill)
	d.commit("b", "begins: open", "row: total=100.00 state=open has_sent_at=false", "add_line: price=0.10 quantity=3", "add_line: price=0.20 quantity=1")
	d.commit("b", "row: total=80.00 state=open has_sent_at=true", "edit_total", "post held to sent")
	d.commit("b", "add_payment: amount=40.00 method=card")
	d.commit("b", "remove_payment: amount=40.00 method=card", "add_payment: amount=45.10 method=card", "add_payment: amount=1.00", "remove_payment: amount=1.00")
	d.commit("b", "to: paid", "add_payment: amount=50.00", "remove_line: price=0.20 quantity=1")
	const last = "open → paid; payment +50.00, sum 95.10; line -0.2 (price 0.20, quantity 1), sum 0.3"
	const broken = `A transaction of "b" breaks rule "within": the sum of payment.amount is 95.1, and total is 80.`
	d.says("instance get b", 0,
		"1-5 ", "ok begins in open; total 100.00; line +0.3 (price 0.10, quantity 3), +0.2 (price 0.20, quantity 1), sum 0.5 6-9",
		"ok post held → sent; sent_at set, total 100.00 → 80.00 10-11",
		"ok payment +40.00 (method card), sum 40.00 12-16",
		"ok payment changed (amount 40.00 → 45.10), sum 45.10 17-20",
		"forbidden "+last+" "+broken+" transaction 5",
		"!add_", "!remove_", "!commit", "!edit_", "!state open →")
	d.says("instance get b --steps", 0, "remove_payment open ok", "commit paid forbidden", "!CHANGES")
	d.says("instance get b -o json", 0, `"action": "remove_payment"`, "!fold")
	// The page has a part of the transaction before the last, and the sums count all pages.
	d.says("instance get b --history 5", 0, last, "commit → open", "!changed (")

	d.says("deviations -o json", 0)
	id := decodeOutput[[]struct{ ID string }](d.session)[0].ID
	d.says("deviations "+id, 0, broken, last)
}

func TestNoSumIsShownIfRowsAreMissing(t *testing.T) {
	d := newBillDatabase(t, attachedBill+"history_limit: 8\n")
	d.commit("adopted", "adopted: open")
	d.commit("gap", "begins: open", "row: total=9")
	d.commit("gap", "resync: paid")
	d.commit("trimmed", "begins: open", "add_payment: amount=1")
	for range 5 {
		d.commit("trimmed", "post held to sent")
	}
	d.commit("stranger", "begins: open", "remove_payment: amount=7")
	d.commit("blank", "begins: open", "add_payment")
	for _, id := range []string{"adopted", "gap", "trimmed", "stranger", "blank"} {
		d.commit(id, "add_payment: amount=2")
		d.says("instance get "+id, 0, "payment +2", "!, sum")
	}
}

func TestTheOrderWithinATransactionIsNoLateStep(t *testing.T) {
	d := newBillDatabase(t, attachedBill)
	d.commit("b", "begins: open", "row: total=9")
	d.commit("b", "to: paid", "row: total=8", "edit_total_and_state")
	d.says("instance get b", 0, "ok open → paid; total 9 → 8", "!late", "!revised")
	d.says("instance get b --steps", 0, "with the rest of its transaction", "!late")
}

func TestOtherSpecificationsAreNotFolded(t *testing.T) {
	d := newBillDatabase(t, strings.Replace(attachedBill, "{action: commit, in: any}", "[open, commit, open]", 1))
	d.commit("b", "begins: open", "row: total=1", "add_payment: amount=2")
	d.says("instance get b", 0, "add_payment open ok", `Step 4 "commit" of "b" breaks rule "within", which requires`, "2 - 0 <= 1 is false", "!CHANGES")
}

func TestTheDiagnosisNamesAColumnOfAChildRow(t *testing.T) {
	d := newBillDatabase(t, attachedBill)
	for n := range 60 {
		id, payment := fmt.Sprint("b", n), "add_payment: amount=10 kind=sale method=card"
		d.commit(id, "begins: open", "row: total=10 state=open")
		if n < 15 {
			d.commit(id, "to: paid", "row: total=10 state=paid post=sent", "add_payment: amount=11 kind=sale method=wallet")
			continue
		}
		d.commit(id, payment, "post held to sent")
	}
	d.says("deviations -o json", 0)
	id := decodeOutput[[]struct{ ID string }](d.session)[0].ID
	d.says("deviations "+id, 0, "100 % have payment.method = wallet", "!come after", "!payment.kind", "!state =", "!post =")
}
