//go:build e2e && linux

package e2e

import (
	"fmt"
	"slices"
	"strings"
)

// wantKept checks that exactly these rows are kept aside, unchanged, and that the command lists their reasons. It returns the reasons.
func (s *outboxScene) wantKept(rows ...string) []string {
	s.Helper()
	const kept = " from spex_outbox where n > 0 and refused is not null order by n"
	reasons := s.column("select refused" + kept)
	if got := s.column("select step" + kept); !slices.Equal(got, rows) {
		s.Fatalf("the rows %.100q are kept for %q, want %.100q", got, reasons, rows)
	}
	listed := s.spex.spex("outbox", "refused")
	for _, reason := range reasons {
		if reason == "" || !strings.Contains(listed, reason) {
			s.Errorf("the reason %q is empty or not listed:\n%.5000s", reason, listed)
		}
	}
	return reasons
}

// repair replaces a row that is kept aside, and waits for its delivery.
func (s *outboxScene) repair(bad, good string) {
	s.Helper()
	s.exec("update spex_outbox set refused = null, "+s.pick("step = $1 where step = $2", "step = ? where step = ?"), good, bad)
	s.deliver()
}

// malformedRows: rows that name no instance lie between the rows of correct orders.
func (s *outboxScene) malformedRows() {
	bad := []string{
		`{"id":"cut`, ``, `null`, `[]`, `{}`, `{"action":"pay"}`, `🛒`, `{"\u0000":1}`,
		beginRow("order", strings.Repeat("é", 600)), strings.Repeat("x", 6<<20),
	}
	var ids []string
	for i, row := range bad {
		id := fmt.Sprint("order-", i)
		ids = append(ids, id)
		s.insert(beginRow("order", id), row, payRow(id), shipRow(id))
	}
	relay := s.startRelay()
	s.deliver()
	s.wantShipped(ids...)
	s.wantKept(bad...)
	s.awaitMetric(relay, "skipped_records_total", len(bad))
	s.awaitUnchecked("source_lost")

	s.repair(bad[0], beginRow("order", "cut"))
	s.deliver(payRow("cut"), shipRow("cut"))
	s.wantShipped("cut")
	s.wantKept(bad[1:]...)
}

// refusedSteps: each order is shipped after a payment whose row is unusable. The shipment is no deviation, before or after the repair.
func (s *outboxScene) refusedSteps() {
	ids := []string{"state", "type", "huge", "action"}
	bad := []string{
		rowWith(payRow("state"), `"state":"`+strings.Repeat("x", 300)+`"`),
		rowWith(payRow("type"), `"state":["paid"]`),
		rowWith(payRow("huge"), `"state":"`+strings.Repeat("x", 6<<20)+`"`),
		`{"id":"action","acton":"pay"}`,
	}
	s.startRelay()
	for i, id := range ids {
		s.must(s.uncommitted(beginRow("order", id), bad[i], shipRow(id)).Commit())
	}
	s.deliver(orderRows("good")...)
	s.wantShipped("good")
	s.wantKept(bad...)
	s.awaitUnchecked("source_lost|refused")

	for i, id := range ids {
		s.repair(bad[i], payRow(id))
	}
	s.wantShipped(ids...)
	s.wantKept()
	for _, id := range ids {
		if marks := s.instance(id).GetMissingSteps(); len(marks) > 0 {
			s.Errorf("%s still lacks %v, which would excuse a deviation", id, marks)
		}
	}
}

// unknownSpecification: a service is deployed before its specification.
func (s *outboxScene) unknownSpecification() {
	rows := []string{beginRow("gift", "early"), payRow("early"), shipRow("early")}
	s.insert(rows...)
	s.startRelay()
	s.deliver(orderRows("good")...)
	s.wantShipped("good")
	reasons := s.wantKept(rows...)
	if !strings.Contains(reasons[0], "gift") {
		s.Errorf("the reason does not name the specification: %s", reasons[0])
	}
	s.awaitUnchecked("source_lost|refused")

	s.apply("gift", "1h")
	s.wantResult(s.spex.startSpex("deviations", "--spec", "gift", "--fail-on-unchecked").wait(), 1, "Refused rows stay in the table")
	s.exec("update spex_outbox set refused = null where n > 0")
	s.deliver()
	s.wantShipped("early")
	s.wantKept()
}

// oversizedField: the step counts, and only a rule that reads the field is unchecked.
func (s *outboxScene) oversizedField() {
	order := func(id, fields string) []string {
		return []string{beginRow("order", id), fmt.Sprintf(`{"id":%q,"action":"pay",%s}`, id, fields), shipRow(id)}
	}
	long := strings.Repeat("1", 1100)
	s.startRelay()
	s.insert(order("note", `"data":{"amount":"5","note":"`+long+`"}`)...)
	s.insert(order("letter", `"data":{"amount":"5","note":"`+strings.Repeat(long, 100)+`"}`)...)
	s.insert(order("meta", `"data":{"amount":"5"},"meta":{"note":"`+strings.Repeat(long, 10)+`"}`)...)
	s.deliver(order("amount", `"data":{"amount":"`+long+`"}`)...)
	s.wantKept()
	s.wantShipped("note", "letter", "meta", "amount")
	s.awaitUnchecked(`rule_unchecked 1: .*positive`)

	s.deliver(order("negative", `"data":{"amount":"-5","note":"`+long+`"}`)...)
	s.wantAccusations(1)
}
