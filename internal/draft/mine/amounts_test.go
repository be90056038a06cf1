package mine

import (
	"testing"
	"time"
)

// Every line of a bar tab repeats what is owed and what is settled.
func TestLevelsAreComparedAndNeverSummed(t *testing.T) {
	d := mined(t, logOf(300, "case:bill owed settled cash", func(s *story) {
		bill := 20 + s.IntN(500)
		owed := bill
		line := func(action, state string, more ...any) {
			s.step(action, state, time.Minute, append(more, "case:bill", bill, "owed", owed, "settled", bill-owed)...)
		}
		line("open", "open")
		for owed > 0 {
			line([]string{"print", "remind"}[s.IntN(2)], "")
			cash := min(owed, 1+s.IntN(bill))
			owed -= cash
			if owed > 0 {
				line("pay", "", "cash", cash)
			} else {
				line("pay", "settled", "cash", cash)
			}
		}
	}))
	has(t, d.Rules, `pay: data.owed == 0 when state == "settled"`, "open,pay,print,remind: data.owed <= meta.bill && data.settled <= meta.bill",
		"pay: sum.pay.cash + data.cash <= meta.bill")
	for _, action := range d.Spec.Actions() {
		has(t, everything(d), "-sum."+action+".owed", "-sum."+action+".settled")
	}
}

func TestOneColumnIsNeverAboveAnother(t *testing.T) {
	d := mined(t, logOf(200, "seats taken", func(s *story) {
		seats := 10 + s.IntN(200)
		s.step("depart", "away", 0, "seats", seats, "taken", min(seats, s.IntN(2*seats)))
	}))
	has(t, d.Rules, "depart: data.taken <= data.seats")
}

// Several actions repeat the amount, so it looks like a level.
func TestRefundsOfARepeatedAmountKeepTheirLimit(t *testing.T) {
	for parts, want := range []string{"refund: data.amount <= last.book.amount", "refund: sum.refund.amount + data.amount <= sum.book.amount"} {
		d := mined(t, logOf(200, "amount", func(s *story) {
			price := 20 + s.IntN(500)
			for _, action := range []string{"book", "confirm", "pay", "send"} {
				s.step(action, action+"ed", time.Minute, "amount", price)
			}
			part := 1 + s.IntN(price-1)
			s.step("refund", "", time.Minute, "amount", part)
			if parts > 0 && s.n%2 == 0 {
				s.step("refund", "", time.Minute, "amount", price-part)
			}
		}))
		has(t, d.Rules, want)
	}
}

func TestSumsByKindAndWithEitherSign(t *testing.T) {
	ledger := func(charge, refund string, sign int) *Draft {
		return mined(t, logOf(200, "case:price kind amount", func(s *story) {
			price := 20 + s.IntN(500)
			left := price - s.IntN(2)*s.IntN(10)
			s.step(charge, "open", 0, "case:price", price, "kind", "in", "amount", left)
			for left > 0 && s.IntN(4) > 0 {
				part := min(left, 1+s.IntN(price))
				left -= part
				s.step(refund, "", time.Hour, "kind", "out", "amount", sign*part)
			}
		}))
	}
	has(t, ledger("charge", "refund", -1).Rules, "refund: -sum.refund.amount - data.amount <= sum.charge.amount")
	has(t, ledger("book", "book", -1).Rules, "book: sum.book.amount + data.amount >= 0")
	d := ledger("book", "book", 1)
	has(t, d.Rules, "book: sum.book.amount + data.amount <= meta.price per kind")
	says(t, d, "with the kind out never exceeds that with in")
}

// A payment sets the counter back, so that its values recur and it is no ordinal.
func TestACounterIsNeverSummed(t *testing.T) {
	d := mined(t, logOf(200, "failures", func(s *story) {
		s.step("open", "active", 0, "failures", 0)
		for range 3 {
			for n := range s.IntN(3) {
				s.step("fail", "", time.Hour, "failures", n+1)
			}
			s.step("pay", "", time.Hour, "failures", 0)
		}
		failures := s.IntN(3)
		for n := range failures {
			s.step("fail", "", time.Hour, "failures", n+1)
		}
		s.step("end", "ended", time.Hour, "failures", failures)
	}))
	has(t, everything(d), "- sum.")
}
