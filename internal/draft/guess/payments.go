package guess

import (
	"slices"

	"github.com/spexio/spex/internal/draft/invariant"
)

// A guess that money moves is enough to try a rule. An answer about payments is an assurance, and needs names that leave no doubt.

var (
	paymentWords = vocabularyOf("payment capture instalment installment")
	// Rows of a table such as transactions or charges are payments if they have a state or a kind with one of collectedWords.
	collectedWords = vocabularyOf("paid payment capture captured charge charged sale settled succeeded")
)

// listsGoods reports whether the rows of a node say what is sold, even if they have a state.
func (n *Node) listsGoods() bool {
	return vocabularyOf("line item").names(n.Table) || slices.ContainsFunc(n.numbers, quantityWords.in)
}

// saysPaid is true for amount_paid and payment_total, and false for sale_price, payment_fee and tax_paid.
func saysPaid(m *measure) bool {
	if m.product || m.isCharge() || vocabularyOf("fee commission").in(m.name()) {
		return false
	}
	isSum := slices.Equal(besides(m.name(), vocabularyOf("total cent in")), []string{"payment"})
	return isSum || vocabularyOf("paid captured charged debited").in(m.name())
}

// hasPayments reports whether the name and the states of a table say that its rows are payments.
func (n *Node) hasPayments() bool {
	return paymentWords.names(n.Table) || n.mayCollect() && slices.ContainsFunc(n.fates.done, collectedWords.in)
}

// mayCollect reports whether a table has a name that those of payments have, and others too.
func (n *Node) mayCollect() bool {
	isOther := vocabularyOf("fee commission payout tax").in(n.Table.Name) || n.listsGoods()
	return vocabularyOf("payment transaction charge deposit").in(n.Table.Name) && !isOther
}

// hasPayments also takes the kind of the rows, and more words in a table such as payment_transactions.
func (t *tally) hasPayments() bool {
	n := t.of
	isDone := paidWords.in(t.kind) || slices.ContainsFunc(n.fates.done, soundsDone)
	isCollected := collectedWords.in(t.kind) || paymentWords.in(n.Table.Name) && isDone
	return n.hasPayments() || n.mayCollect() && isCollected
}

func (g *gauge) mayBePayment() bool { return g.Kind == invariant.Amount && g.Moves && !g.Returns }

func (s *measurements) knowsPayments() bool {
	return slices.ContainsFunc(s.gauges, func(g *gauge) bool { return g.isPayment })
}

// preferPayments keeps a guess from hiding the amounts that are known to be payments. The other rows of their column stay, since
// their sum may be what is left after refunds.
func (s *measurements) preferPayments() {
	known := where(s.gauges, func(g *gauge) bool { return g.isPayment })
	if len(known) == 0 {
		return
	}
	for _, g := range where(s.gauges, (*gauge).mayBePayment) {
		g.Moves = slices.ContainsFunc(known, func(o *gauge) bool { return o.Family == g.Family })
	}
}

// firm withdraws the answers that rest on a guess at what the payments are. Their invariants may still become rules.
func (s *measurements) firm(answers []invariant.Answer) []invariant.Answer {
	if s.knowsPayments() {
		return answers
	}
	guessed := where(s.gauges, (*gauge).mayBePayment)
	for i, a := range answers {
		switch {
		case a.Question == invariant.LinesAddUp:
		case len(guessed) > 0:
			answers[i] = invariant.Answer{Question: a.Question, Why: "no name or state shows that " + guessed[0].Says + " is what was paid"}
		case a.Question == invariant.RefundsWithin && !s.ofPayments:
			answers[i].Question = invariant.RefundsWithinTotal
		}
	}
	return answers
}
