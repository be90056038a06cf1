package invariant

import (
	"iter"
	"math"
	"slices"
	"strings"
)

// A Question is one that a person would ask first. Its answer is looked for directly, so that no other invariant can hide it.
type Question string

// The questions, in their order.
const (
	none              Question = ""
	PaidFirst         Question = "Is it paid before it ships?"
	PaidOnce          Question = "Do payments stay within the total?"
	LinesAddUp        Question = "Do the lines add up?"
	RefundsWithin     Question = "Do refunds stay within payments?"
	CancelledRefunded Question = "Is it refunded when it is cancelled?"
	// RefundsWithinTotal stands for RefundsWithin where no payments are known.
	RefundsWithinTotal Question = "Do refunds stay within the total?"
)

// RuleName returns that of the rule which answers a question.
func (q Question) RuleName() string {
	return map[Question]string{
		PaidFirst: "paid-before-shipping", PaidOnce: "payments-within-total", LinesAddUp: "lines-add-up",
		RefundsWithin: "refunds-within-payments", RefundsWithinTotal: "refunds-within-payments", CancelledRefunded: "refunded-when-cancelled",
	}[q]
}

// An Answer has the invariant that held or nearly held, or else the reason why there is none. An answer to PaidFirst has both
// if its invariant leaves out a state in which goods have left.
type Answer struct {
	Question  Question
	Invariant *Invariant
	Why       string
}

// The reasons for a missing answer.
const (
	noPayments = "no guarded table or column is named like a payment"
	noneHeld   = "no comparison of the amounts held in nine of ten instances"
	onlyAtRest = "it held in the existing rows, but too few changes were watched"
	onlyAtEnd  = "it held in the end, but not after each transaction"
)

// answers takes the invariants that the search has found, and all quantities, also those that were always 0.
func (f *finder) answers(found []*Invariant, all []*Quantity) (answers []Answer) {
	money := where(f.quantities, func(q *Quantity) bool { return q.Money && q.Rank <= Minor })
	paid := where(money, isPaid)
	prices := where(money, func(q *Quantity) bool { return !q.Moves && !q.Returns })
	refunds := where(all, func(q *Quantity) bool { return returns(q) && q.Rank == Major })
	shipped := f.statesWhere(func(m Moment) bool { return m.Shipped })
	calledOff := f.statesWhere(func(m Moment) bool { return m.CalledOff })

	bound := func(question Question) Answer {
		candidates := where(found, func(v *Invariant) bool { return v.question == question && v.fitsQuestion() })
		if len(candidates) == 0 {
			return Answer{Question: question, Why: noneHeld}
		}
		return Answer{Question: question, Invariant: slices.MinFunc(candidates, func(a, b *Invariant) int { return a.Broken - b.Broken })}
	}
	switch {
	case len(shipped) == 0 || len(prices) == 0:
	case len(paid) == 0 && !slices.ContainsFunc(prices, mayBeOwed):
	case len(paid) == 0:
		answers = append(answers, Answer{Question: PaidFirst, Why: whyUnpaid(all)})
	default:
		answers = append(answers, withTotal(f.paidFirst(settlements(prices, paid, refunds), shipped), where(prices, isTotal)))
	}
	if len(paid) > 0 && slices.ContainsFunc(prices, isTotal) {
		answers = append(answers, bound(PaidOnce))
	}
	lines := where(prices, func(q *Quantity) bool { return q.Line })
	if len(lines) > 0 && slices.ContainsFunc(prices, mayBeTotal) {
		answers = append(answers, f.linesAddUp(totals(prices, where(lines, f.isUsual)), calledOff))
	}
	if len(refunds) > 0 {
		answers = append(answers, bound(RefundsWithin))
	}
	if len(calledOff) > 0 && len(paid) > 0 {
		answers = append(answers, f.ask(CancelledRefunded, repayments(paid, refunds), calledOff))
	}
	for i, a := range answers {
		compared := paid
		switch a.Question {
		case LinesAddUp:
			compared = lines
		case RefundsWithin:
			compared = refunds
		}
		if a.Invariant == nil && len(compared) > 0 {
			answers[i].Why += ", for " + nouns(compared)
		}
	}
	return answers
}

// withTotal qualifies an answer by which payments cover only the lines. A total may be higher, as by a tax.
func withTotal(a Answer, totals []*Quantity) Answer {
	v := a.Invariant
	coversOnlyLines := v != nil && v.relation == atMost && !slices.ContainsFunc(v.left, (*Quantity).isOwn)
	if own := where(totals, (*Quantity).isOwn); coversOnlyLines && len(own) > 0 {
		a.Why = "nothing shows that for " + nouns(own)
	}
	return a
}

// isUsual is false for a sum that is nearly always 0, such as that of the negative lines. Any two equal columns differ by such a sum.
func (f *finder) isUsual(q *Quantity) bool {
	return 10*len(where(f.last, func(place int) bool { return isNonzero(q.Values[place]) })) >= len(f.last)
}

// nouns names the first quantity of each column.
func nouns(all []*Quantity) string {
	var firsts []*Quantity
	for _, q := range all {
		if !slices.ContainsFunc(firsts, func(o *Quantity) bool { return o.Family == q.Family }) {
			firsts = append(firsts, q)
		}
	}
	return joined(firsts, " or ", (*Quantity).noun)
}

func whyUnpaid(all []*Quantity) string {
	if named := where(all, isPaid); len(named) > 0 {
		return "no payment was seen in " + nouns(named)
	}
	return noPayments
}

// fitsQuestion is false for a bound that stands for PaidOnce, and has refunds for payments, or lacks the total.
func (v *Invariant) fitsQuestion() bool {
	return v.question != PaidOnce || !v.left[0].Returns && slices.ContainsFunc(v.right, isDue)
}

// isDue reports whether an amount may be what is to be paid. A column that merely follows the payments proves nothing.
func isDue(q *Quantity) bool {
	return q.Main || !q.Charge && strings.Contains(strings.ToLower(q.Name), "total")
}

func (f *finder) statesWhere(passes func(Moment) bool) []string {
	return f.statesOf(where(f.all, func(place int) bool { return passes(f.moments[place]) }))
}

func (f *finder) placesIn(states ...string) []int {
	return where(f.all, func(place int) bool { return slices.Contains(states, f.moments[place].State) })
}

// paidFirst also takes in the other states in which all was paid.
func (f *finder) paidFirst(claims iter.Seq[claim], shipped []string) Answer {
	a := f.ask(PaidFirst, claims, shipped)
	v := a.Invariant
	if v == nil || v.Refuted {
		return a
	}
	if unpaid := where(shipped, func(state string) bool { return !slices.Contains(v.states, state) }); len(unpaid) > 0 {
		a.Why = "nothing shows that for " + strings.Join(unpaid, " or ")
	}
	for _, state := range f.statesWhere(func(m Moment) bool { return !m.Shipped && !m.CalledOff }) {
		if e := f.weigh(v.claim, f.placesIn(state)); e.broken.n <= v.Broken && e.isRarelyBroken() && e.live.n >= few {
			v.states = append(v.states, state)
		}
	}
	slices.Sort(v.states)
	return a
}

// linesAddUp leaves out the states in which lines may be cleared away.
func (f *finder) linesAddUp(claims iter.Seq[claim], calledOff []string) Answer {
	going := f.statesWhere(func(m Moment) bool { return !m.CalledOff })
	a := f.ask(LinesAddUp, claims, going)
	if v := a.Invariant; v != nil && slices.Equal(v.states, going) { // then it also applies in a state that comes later
		v.states = nil
		v.except = calledOff
	}
	return a
}

// settlements yields the ways in which payments may cover a price, the plainest first.
func settlements(prices, paid, refunds []*Quantity) iter.Seq[claim] {
	totals := where(prices, mayBeOwed)
	var dues [][]*Quantity
	for _, total := range totals {
		dues = append(dues, []*Quantity{total})
	}
	for i, total := range totals {
		for _, other := range slices.Concat(totals[i+1:], refunds) {
			dues = append(dues, []*Quantity{total, other})
		}
	}
	dues = where(dues, func(due []*Quantity) bool { return slices.ContainsFunc(due, isDue) })
	return func(yield func(claim) bool) {
		for _, r := range []relation{equal, atMost} {
			for _, due := range dues {
				for _, payment := range paid {
					if !yield(sides(due, r, []*Quantity{payment})) {
						return
					}
				}
			}
		}
	}
}

func mayBeOwed(q *Quantity) bool { return q.isOwn() || q.Line && q.Main }

func mayBeTotal(q *Quantity) bool { return q.isOwn() && !q.Charge }

// totals yields the ways in which a column may be the sum of lines, with up to two amounts such as postage or a discount.
func totals(prices, lines []*Quantity) iter.Seq[claim] {
	others := where(prices, func(q *Quantity) bool { return q.isOwn() || q.Main })
	var singles []combination
	for _, q := range others[:min(len(others), maxInTriples)] {
		singles = append(singles, combination{plus: []*Quantity{q}}, combination{minus: []*Quantity{q}})
	}
	extras := slices.Concat([]combination{{}}, singles)
	for i, a := range singles {
		for _, b := range singles[:i] {
			extras = append(extras, b.and(a))
		}
	}
	columns := where(prices, mayBeTotal)
	return func(yield func(claim) bool) {
		for _, extra := range extras {
			for _, total := range columns {
				for _, line := range lines {
					left := append([]*Quantity{total}, extra.minus...)
					if !yield(sides(left, equal, append([]*Quantity{line}, extra.plus...))) {
						return
					}
				}
			}
		}
	}
}

// repayments yields the ways in which no payment may be left: it is refunded, or no longer counts.
func repayments(paid, refunds []*Quantity) iter.Seq[claim] {
	var claims []claim
	for _, payment := range paid {
		for _, refund := range refunds {
			claims = append(claims, between(payment, atMost, refund))
		}
		claims = append(claims, about(payment, zero))
	}
	return slices.Values(claims)
}

// A question tries each claim on so many probes, and weighs at most maxWeighed of those that pass.
const probes, maxWeighed = 24, 200

// ask answers by the claim that most instances fulfil in some states. It applies in those of the states in which it held.
func (f *finder) ask(question Question, claims iter.Seq[claim], states []string) Answer {
	byState := map[string][]int{}
	for _, state := range states {
		byState[state] = f.placesIn(state)
	}
	atEnd := where(f.last, func(place int) bool { return byState[f.moments[place].State] != nil })
	probed := spread(atEnd, probes)
	if len(atEnd) < few {
		probed = spread(f.placesIn(states...), probes)
	}
	isShown := func(c claim, e evidence) bool {
		if question == CancelledRefunded { // it also holds if no paid instance is ever cancelled
			return e.seen.n >= few
		}
		return e.met.n >= few && e.showsEquation(c)
	}
	a := Answer{Question: question, Why: noneHeld}
	var best trial
	weighed := 0
	for exact := range claims {
		for _, c := range exact.withRounding(probed) {
			if weighed == maxWeighed || best.isWhole {
				break
			}
			if !c.oftenHolds(probed) || !c.makesSense() {
				continue
			}
			weighed++
			t := f.try(c, states, byState)
			switch {
			case !t.beats(best):
			case !isShown(c, t.evidence):
			case t.watched.n < few:
				a.Why = onlyAtRest
			default:
				best = t
			}
			if e := f.weigh(c, atEnd); a.Why == noneHeld && isShown(c, e) && e.isFirm() {
				a.Why = onlyAtEnd
			}
		}
	}
	if best.score == 0 {
		return a
	}
	v := &Invariant{claim: best.claim, states: best.states, idle: f.idleFor(best.claim), Broken: best.broken.n, Refuted: !best.isFirm()}
	return Answer{Question: question, Invariant: v}
}

// A trial is what a claim does in the states in which it held, or else in those in which it nearly held.
type trial struct {
	claim
	states []string
	evidence
	// score counts the instances that fulfil it, state by state. isWhole is set if all do, with equal sides.
	score   int
	isWhole bool
}

func (f *finder) try(c claim, states []string, byState map[string][]int) trial {
	var firm, near trial
	for _, state := range states {
		e := f.weigh(c, byState[state])
		if e.seen.n == 0 || e.broken.n*10 > e.seen.n {
			continue
		}
		near.states = append(near.states, state)
		near.score += e.seen.n - e.broken.n
		if e.isFirm() {
			firm.states = append(firm.states, state)
			firm.score += e.seen.n - e.broken.n
		}
	}
	t := firm
	if 2*firm.score < near.score {
		t = near
	}
	t.claim = c
	t.evidence = f.weigh(c, f.placesIn(t.states...))
	t.isWhole = len(t.states) == len(states) && t.broken.n == 0 && t.met.n == t.telling.n
	return t
}

// beats prefers, of two bounds that hold alike, the one that is reached more often.
func (t trial) beats(other trial) bool {
	if t.score != other.score || t.relation != atMost || other.relation != atMost {
		return t.score > other.score
	}
	return t.met.n > other.met.n
}

// spread returns at most so many places, from all parts of a list.
func spread(places []int, most int) (chosen []int) {
	for i := range min(len(places), most) {
		chosen = append(chosen, places[i*len(places)/min(len(places), most)])
	}
	return chosen
}

// oftenHolds is a quick test: it fails if a claim is false at over half of some places.
func (c claim) oftenHolds(places []int) bool {
	failed := 0
	for _, place := range places {
		if !c.holdsAt(place) {
			failed++
		}
		if 2*failed > len(places) {
			return false
		}
	}
	return true
}

// withRounding returns a comparison as it is, and with a tolerance of five cents. Large whole numbers are taken for cents.
func (c claim) withRounding(places []int) []claim {
	const cents, large = 100, 500
	if len(c.right) == 0 {
		return []claim{c}
	}
	rounded := c
	rounded.tolerance = rounding * cents
	size := 0.0
	for _, place := range places {
		value := c.left[0].Values[place]
		size += math.Abs(value) / float64(len(places))
		if !isWhole(value) || !isWhole(sumAt(c.right, place)) {
			rounded.tolerance = rounding
			break
		}
	}
	if size < large {
		rounded.tolerance = rounding
	}
	return []claim{c, rounded}
}

func isWhole(value float64) bool { return !isNonzero(value - math.Round(value)) }

// replaces reports whether the invariant of an answer makes another one needless.
func (v *Invariant) replaces(o *Invariant) bool {
	sameTerms := len(o.terms()) == len(v.terms()) && o.every(func(q *Quantity) bool { return slices.Contains(v.terms(), q) })
	sameKind := o.guard == nil && o.Entry == "" && o.relation == v.relation
	covers := v.states == nil || o.states != nil && !slices.ContainsFunc(o.states, func(state string) bool { return !slices.Contains(v.states, state) })
	if v.Refuted {
		return o == v
	}
	return sameTerms && sameKind && covers
}
