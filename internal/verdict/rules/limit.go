package rules

import (
	"slices"
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Signs has two sets of the rules that limit a sum: the rules whose amounts have had the sign with which they can reach the limit, and
// the rules whose amounts have had the other sign. A rule that is only ever in the second set cannot fail.
type Signs struct{ Toward, Away uint64 }

// Add adds the signs of other steps.
func (s *Signs) Add(other Signs) {
	s.Toward |= other.Toward
	s.Away |= other.Away
}

// AddTo records the signs in the counts of all rules of a version.
func (s Signs) AddTo(counts []*typesv1.RuleCounts) {
	if s == (Signs{}) {
		return
	}
	for i, c := range counts {
		c.TowardLimit = c.TowardLimit || s.Toward&(1<<i) != 0
		c.AwayFromLimit = c.AwayFromLimit || s.Away&(1<<i) != 0
	}
}

// limit is a comparison of sums, as in sum.refund.amount + data.amount <= sum.pay.amount.
type limit struct {
	op      string
	addends []addend
}

// addend is an operand on one side of a limit, or a part of that side that is no sum, such as a product.
type addend struct {
	// instruction is the last one of code.
	*instruction
	code               []instruction
	subtracted, onLeft bool
	// strains means that a greater value brings the rule closer to failing.
	strains bool
	// limited is set for the amounts that the rule limits. The other addends make up the bound.
	limited bool
}

// opposites has the inequality that holds where another does not.
var opposites = map[string]string{"<": ">=", "<=": ">", ">": "<=", ">=": "<"}

// limitOf returns nil unless a rule has one inequality, and that limits a sum. With a second inequality, the author has bounded the
// other side too, or has looked at the sign.
func limitOf(code []instruction, actions []string) *limit {
	isInequality := func(in instruction) bool { return strings.ContainsAny(in.Op, "<>") }
	at := slices.IndexFunc(code, isInequality)
	if at < 0 {
		return nil
	}
	l := &limit{op: code[at].Op}
	rest := code[at+1:]
	if len(rest) > 0 && rest[0].Op == "!" {
		l.op = opposites[l.op]
		rest = rest[1:]
	}
	if slices.ContainsFunc(rest, isInequality) || !isRequired(rest) {
		return nil
	}
	left := l.takeSide(code[:at], addend{})
	l.takeSide(left, addend{onLeft: true})
	slices.Reverse(l.addends)
	hasSum := slices.ContainsFunc(l.addends, func(a addend) bool { return a.Op == "sum" && a.Type == typesv1.DataType_DATA_TYPE_NUMBER })
	mayHideAmounts := slices.ContainsFunc(l.addends, func(a addend) bool { return a.strains && len(a.code) > 1 })
	if !hasSum || mayHideAmounts {
		return nil
	}
	isAmount := func(a addend) bool { return a.Op == "sum" || a.Op == "data" }
	// The first of these tests that an addend passes finds the limited amounts.
	for _, isLimited := range []func(addend) bool{
		func(a addend) bool { return l.isRunningTotal(a, actions) },
		func(a addend) bool { return isAmount(a) && a.strains && !a.subtracted },
		func(a addend) bool { return isAmount(a) && a.strains },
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

// isRequired reports whether the rest of a program applies only && and || to the value before it.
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

// takeSide adds the addends of the expression with which some code ends, the last one first. It returns the code before the expression.
func (l *limit) takeSide(code []instruction, a addend) []instruction {
	last := len(code) - 1
	a.instruction = &code[last]
	rest := code[:last]
	if a.Op != "+" && a.Op != "-" && a.Op != "neg" {
		first := beginning(code)
		a.code, rest = code[first:], code[:first]
		onSmallerSide := a.onLeft == (l.op[0] == '<')
		a.strains = onSmallerSide != a.subtracted
		l.addends = append(l.addends, a)
		return rest
	}
	second := a
	if a.Op == "-" || a.Op == "neg" {
		second.subtracted = !a.subtracted
	}
	rest = l.takeSide(rest, second)
	if a.operands == 2 {
		rest = l.takeSide(rest, a)
	}
	return rest
}

// beginning returns where the expression begins with which some code ends.
func beginning(code []instruction) int {
	at := len(code)
	for needed := 1; needed > 0; needed += code[at].operands - 1 {
		at--
	}
	return at
}

// isRunningTotal reports whether an addend is one half of sum.A.F + data.F, in a rule for the action A.
func (l *limit) isRunningTotal(a addend, actions []string) bool {
	isPair := func(sum, data addend) bool {
		return sum.Op == "sum" && data.Op == "data" && slices.Contains(actions, sum.Action)
	}
	return slices.ContainsFunc(l.addends, func(b addend) bool {
		alike := a.Field == b.Field && a.strains == b.strains
		return alike && (isPair(a, b) || isPair(b, a))
	})
}

func (a *addend) value(st *Step, totals []value) value {
	if len(a.code) == 1 {
		return a.operand(st, totals)
	}
	return evaluate(a.code, st, totals, nil)
}

// weigh notes on which side of zero the limited amounts of a step are. Amounts of 0 say nothing, and neither does a bound of 0.
func (c *check) weigh(r *rule, totals []value) {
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
		if !a.strains {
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

// OtherSign returns the limit of a compiled rule as it would be for amounts with the other sign, and whether those are negative. The
// text is empty if the rule limits no sum.
func OtherSign(r *typesv1.Rule) (meant string, negative bool) {
	l := limitOf(load(r.GetProgram()).code, r.GetActions())
	if l == nil {
		return "", false
	}
	var left, right string
	for _, a := range l.addends {
		negative = negative || a.limited && a.strains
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
		*side += write(a.code, (*instruction).source).within(looseness["*"])
	}
	return left + " " + l.op + " " + right, negative
}
