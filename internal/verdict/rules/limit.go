package rules

import (
	"slices"
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// AmountSigns records which signs the amounts have had for the rules that limit a sum. Both fields are sets in which bit n stands for rule
// n. Toward has the rules whose amounts have had the sign with which they can reach the limit, and Away the rules whose amounts have had
// the other sign. A rule that is only ever in Away cannot fail, like an upper limit on refunds that are all reported as negative.
type AmountSigns struct{ Toward, Away uint64 }

// Add merges the signs that other steps have had into s.
func (s *AmountSigns) Add(other AmountSigns) {
	s.Toward |= other.Toward
	s.Away |= other.Away
}

// AddTo sets TowardLimit and AwayFromLimit in counts, which has an element for each rule of a version.
func (s AmountSigns) AddTo(counts []*typesv1.RuleCounts) {
	if s == (AmountSigns{}) {
		return
	}
	for i, c := range counts {
		c.TowardLimit = c.TowardLimit || s.Toward&(1<<i) != 0
		c.AwayFromLimit = c.AwayFromLimit || s.Away&(1<<i) != 0
	}
}

// A sumLimit is the inequality of a rule that limits a sum, such as sum.refund.amount + data.amount <= sum.pay.amount, split into its
// operator and the addends of both sides. It serves to detect amounts with the wrong sign, with which the rule can never fail.
type sumLimit struct {
	op      string
	addends []limitAddend
}

// A limitAddend is one term that is added or subtracted on a side of a sumLimit: a single operand, or a larger expression such as a
// product.
type limitAddend struct {
	// instruction is the last instruction of code, which computes the term.
	*instruction
	code               []instruction
	subtracted, onLeft bool
	// tightens is set if a greater value brings the rule closer to failing.
	tightens bool
	// limited is set for the amounts that the rule limits. The other addends make up the bound.
	limited bool
}

// opposites maps each inequality operator to its negation.
var opposites = map[string]string{"<": ">=", "<=": ">", ">": "<=", ">=": "<"}

// limitOf returns the limit on a sum in the code of a rule for the given actions. It returns nil unless the code has exactly one
// inequality, and that limits a sum. With a second inequality, the author has bounded the other side too, or has looked at the sign.
func limitOf(code []instruction, actions []string) *sumLimit {
	isInequality := func(in instruction) bool { return strings.ContainsAny(in.Op, "<>") }
	at := slices.IndexFunc(code, isInequality)
	if at < 0 {
		return nil
	}
	l := &sumLimit{op: code[at].Op}
	rest := code[at+1:]
	if len(rest) > 0 && rest[0].Op == "!" {
		l.op = opposites[l.op]
		rest = rest[1:]
	}
	if slices.ContainsFunc(rest, isInequality) || !isRequired(rest) {
		return nil
	}
	left := l.parseSide(code[:at], limitAddend{})
	l.parseSide(left, limitAddend{onLeft: true})
	slices.Reverse(l.addends)
	hasSum := slices.ContainsFunc(l.addends, func(a limitAddend) bool { return a.Op == "sum" && a.Type == typesv1.DataType_DATA_TYPE_NUMBER })
	mayHideAmounts := slices.ContainsFunc(l.addends, func(a limitAddend) bool { return a.tightens && len(a.code) > 1 })
	if !hasSum || mayHideAmounts {
		return nil
	}
	isAmount := func(a limitAddend) bool { return a.Op == "sum" || a.Op == "data" }
	// The first of these tests that an addend passes finds the limited amounts.
	for _, isLimited := range []func(limitAddend) bool{
		func(a limitAddend) bool { return l.isRunningTotal(a, actions) },
		func(a limitAddend) bool { return isAmount(a) && a.tightens && !a.subtracted },
		func(a limitAddend) bool { return isAmount(a) && a.tightens },
	} {
		if slices.ContainsFunc(l.addends, isLimited) {
			for i, a := range l.addends {
				l.addends[i].limited = isLimited(a)
			}
			return l
		}
	}
	return nil
}

// isRequired reports whether rest, the code that follows some expression in postfix order, uses that expression's value only as an operand
// of && and ||.
func isRequired(rest []instruction) bool {
	above := 0 // values on the stack
	for _, in := range rest {
		switch {
		case in.operands <= above:
			above += 1 - in.operands
		case in.Op == "&&" || in.Op == "||":
			above = 0
		default:
			return false
		}
	}
	return true
}

// parseSide splits the expression at the end of code into addends, and appends them to l, the last one first. a gives the side and the sign
// of that expression. parseSide returns the code before the expression.
func (l *sumLimit) parseSide(code []instruction, a limitAddend) []instruction {
	last := len(code) - 1
	a.instruction = &code[last]
	rest := code[:last]
	if a.Op != "+" && a.Op != "-" && a.Op != "neg" {
		first := expressionStart(code)
		a.code, rest = code[first:], code[:first]
		onSmallerSide := a.onLeft == (l.op[0] == '<')
		a.tightens = onSmallerSide != a.subtracted
		l.addends = append(l.addends, a)
		return rest
	}
	second := a
	if a.Op == "-" || a.Op == "neg" {
		second.subtracted = !a.subtracted
	}
	rest = l.parseSide(rest, second)
	if a.operands == 2 {
		rest = l.parseSide(rest, a)
	}
	return rest
}

// expressionStart returns the index at which the last complete expression of some postfix code begins.
func expressionStart(code []instruction) int {
	at := len(code)
	for needed := 1; needed > 0; needed += code[at].operands - 1 {
		at--
	}
	return at
}

// isRunningTotal reports whether an addend is one half of sum.A.F + data.F, where A is one of the rule's actions: the total that includes
// the checked step.
func (l *sumLimit) isRunningTotal(a limitAddend, actions []string) bool {
	isPair := func(sum, data limitAddend) bool {
		return sum.Op == "sum" && data.Op == "data" && slices.Contains(actions, sum.Action)
	}
	return slices.ContainsFunc(l.addends, func(b limitAddend) bool {
		alike := a.Field == b.Field && a.tightens == b.tightens
		return alike && (isPair(a, b) || isPair(b, a))
	})
}

func (a *limitAddend) value(st *Step, totals []value) value {
	if len(a.code) == 1 {
		return a.operand(st, totals)
	}
	return evaluate(a.code, st, totals, nil)
}

// recordSigns records whether the amounts that the rule r limits point toward its limit at this step, or away from it. totals has the
// rule's operands. Amounts of 0 say nothing, and neither does a bound of 0.
func (c *stepCheck) recordSigns(r *rule, totals []value) {
	if r.limit == nil {
		return
	}
	var zero number
	var bound value
	away := false
	for i := range r.limit.addends {
		a := &r.limit.addends[i]
		v := a.value(c.Step, totals)
		if v.unknown != nil {
			return
		}
		if !a.tightens {
			v.n = v.n.negated()
		}
		switch sign := v.n.compare(zero); {
		case !a.limited:
			bound = bound.plus(v)
		case sign > 0:
			c.signs.Toward |= r.bit()
			return
		case sign < 0:
			away = true
		}
	}
	switch sign := bound.n.compare(zero); {
	case !away:
	case sign > 0: // the bound has the sign of the amounts, so their size decides
		c.signs.Toward |= r.bit()
	case sign < 0:
		c.signs.Away |= r.bit()
	}
}

// OtherSign returns the inequality of a compiled rule that limits a sum, rewritten for amounts with the opposite sign, to suggest it to the
// author. negative reports whether the rewritten form is for negative amounts. meant is empty if the rule limits no sum.
func OtherSign(r *typesv1.Rule) (meant string, negative bool) {
	l := limitOf(load(r.GetProgram()).code, r.GetActions())
	if l == nil {
		return "", false
	}
	var left, right string
	for _, a := range l.addends {
		negative = negative || a.limited && a.tightens
		side := &right
		if a.onLeft {
			side = &left
		}
		switch subtracted := a.subtracted != a.limited; {
		case subtracted && *side == "":
			*side = "-"
		case subtracted:
			*side += " - "
		case *side != "":
			*side += " + "
		}
		*side += write(a.code, (*instruction).source).parenthesized(looseness["*"])
	}
	return left + " " + l.op + " " + right, negative
}
