package rules

// An interval stands for a value that is known only to lie between low and high, inclusive. For booleans, false is below true.
type interval struct{ low, high value }

var (
	// trueOrFalse is a boolean that may have either value.
	trueOrFalse = interval{truth(false), truth(true)}
	// anything is a value about which nothing is known.
	anything = exactly(value{unknown: &unknownReason{reason: unseen}})
)

func exactly(v value) interval { return interval{v, v} }

func (s interval) isExact() bool { return s.low == s.high }

// A boundExpression is an expression whose constants and operands from one step are already evaluated. Only the totals and previous values
// are left open, so that it can be evaluated for many guesses of them. operands is indexed like code.
type boundExpression struct {
	code     []instruction
	operands []value
}

// bind evaluates the operands of code that do not depend on earlier steps, for the step st.
func bind(code []instruction, st *Step) boundExpression {
	f := boundExpression{code: code, operands: make([]value, len(code))}
	for i := range code {
		if in := &code[i]; in.operands == 0 && !in.readsRuleState() {
			f.operands[i] = in.operand(st, nil)
		}
	}
	return f
}

// readsRuleState reports whether the instruction is an operand that depends on earlier steps: a total or a previous value.
func (in *instruction) readsRuleState() bool {
	switch in.Op {
	case "count", "sum", "last", "last_time", "previous":
		return true
	}
	return false
}

// evaluateOver evaluates the expression by interval arithmetic, and returns an interval that contains every possible result. The argument
// has an interval for each total of the rule, and then for each previous value.
func (f boundExpression) evaluateOver(memory []interval) interval {
	code := f.code
	if len(code) == 0 {
		return anything
	}
	stack := make([]interval, 0, 6)
	for i := range code {
		switch in, top := &code[i], len(stack)-1; {
		case in.operands == 0 && in.readsRuleState():
			stack = append(stack, memory[in.valueIndex])
		case in.operands == 0:
			stack = append(stack, exactly(f.operands[i]))
		case in.operands == 1:
			stack[top] = in.unaryInterval(stack[top])
		case in.operands == 2:
			stack[top-1], stack = combineIntervals(in.Op, stack[top-1], stack[top]), stack[:top]
		default:
			stack[top-2], stack = chooseInterval(stack[top-2], stack[top-1], stack[top]), stack[:top-1]
		}
	}
	return stack[0]
}

// unaryInterval applies the instruction's unary operator to an interval.
func (in *instruction) unaryInterval(s interval) interval {
	switch {
	case s.isExact():
		return exactly(in.unary(s.low))
	case in.Op == "in":
		return trueOrFalse
	case in.Op == "abs" && s.low.n.hi < 0 != (s.high.n.hi < 0):
		return enclosingInterval(value{}, in.unary(s.low), in.unary(s.high))
	}
	return enclosingInterval(in.unary(s.low), in.unary(s.high))
}

// combineIntervals applies a binary operator to two intervals, and returns an interval that contains every possible result. Each operator
// but == and != has its extremes at the ends of its operands.
func combineIntervals(op string, a, b interval) interval {
	if a.isExact() && b.isExact() {
		return exactly(combine(op, a.low, b.low))
	}
	ends := enclosingInterval(combine(op, a.low, b.low), combine(op, a.low, b.high), combine(op, a.high, b.low), combine(op, a.high, b.high))
	overlap := a.low.compare(b.high) <= 0 && b.low.compare(a.high) <= 0
	if (op == "==" || op == "!=") && overlap && ends != anything {
		return trueOrFalse
	}
	return ends
}

// chooseInterval applies the operator ?: to intervals. Nothing is known about the result unless the condition is certain.
func chooseInterval(condition, a, b interval) interval {
	switch condition {
	case exactly(truth(true)):
		return a
	case exactly(truth(false)):
		return b
	}
	return anything
}

// enclosingInterval returns the narrowest interval that contains all the values, or the interval anything if one of them is unknown.
func enclosingInterval(values ...value) interval {
	s := exactly(values[0])
	for _, v := range values {
		switch {
		case v.unknown != nil:
			return anything
		case v.compare(s.low) < 0:
			s.low = v
		case v.compare(s.high) > 0:
			s.high = v
		}
	}
	return s
}
