package mine

import (
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// formula returns the value of an expression at a step of the instance in a screen.
type formula func(step int) exact

// translate sets the formulas of a rule from its compiled program. It reports whether the screen knows all of the program.
func (s *screen) translate(r *screenedRule, program []*typesv1.Instruction) bool {
	var stack []formula
	for i, in := range program {
		var f formula
		top := len(stack) - 1
		switch in.Op {
		case "when":
			r.when, r.value = stack[0], stack[1]
			return true
		case "const", "data", "meta", "time", "state":
			f = s.operand(in)
		case "count", "sum", "last", "last_time":
			f = s.total(in, r.per)
		case "has", "!", "neg", "in":
			f, stack = s.unary(in, stack[top]), stack[:top]
		case "&&", "||":
			f, stack = logical(truthOf(in.Op == "||"), stack[top-1], stack[top]), stack[:top-1]
		case "<", "<=", ">", ">=":
			if right := program[i-1]; right.Type == textType || right.Op == "state" { // the numbers of texts have no order
				return false
			}
			fallthrough
		case "+", "-", "==", "!=":
			f, stack = binary(in.Op, stack[top-1], stack[top]), stack[:top-1]
		}
		if f == nil {
			return false
		}
		s.needsTimes = s.needsTimes || in.Op == "time" || in.Op == "last_time"
		stack = append(stack, f)
	}
	r.when, r.value = func(int) exact { return yes }, stack[0]
	return true
}

// literals returns the literals of an instruction, or nil if the screen cannot read one.
func (s *screen) literals(in *typesv1.Instruction) (list []exact) {
	for _, text := range in.Literals {
		v, ok := s.parse(in.Type, text)
		if !ok {
			return nil
		}
		list = append(list, v)
	}
	return list
}

func (s *screen) operand(in *typesv1.Instruction) formula {
	switch in.Op {
	case "time":
		return func(step int) exact { return s.steps[step].time }
	case "state":
		return func(step int) exact { return s.steps[step].state }
	case "data":
		c := s.column(in.Field)
		return func(step int) exact { return c.values[step] }
	case "meta":
		c := s.column(in.Field)
		c.readsMeta = true
		return func(int) exact { return c.meta }
	}
	list := s.literals(in)
	if list == nil {
		return nil
	}
	return func(int) exact { return list[0] }
}

// total returns a formula that reads the earlier steps with an action and the same key.
func (s *screen) total(in *typesv1.Instruction, per key) formula {
	if len(in.Term) > 0 {
		return nil
	}
	of := s.action(in.Action)
	var read formula
	switch in.Op {
	case "count":
		read = func(int) exact { return exact{whole: 1} }
	case "last_time":
		read = s.operand(&typesv1.Instruction{Op: "time"})
	default:
		read = s.operand(&typesv1.Instruction{Op: "data", Field: in.Field})
	}
	isLast := in.Op == "last" || in.Op == "last_time"
	return func(step int) (sum exact) {
		for i := step - 1; i >= 0; i-- {
			if s.steps[i].action != of || !per.same(i, step) {
				continue
			}
			if isLast {
				return read(i)
			}
			sum = sum.plus(read(i))
		}
		if isLast {
			return lacking
		}
		return sum
	}
}

func (s *screen) unary(in *typesv1.Instruction, x formula) formula {
	switch in.Op {
	case "has":
		return func(step int) exact { return truthOf(x(step) != lacking) }
	case "neg":
		return func(step int) exact { return x(step).negated() }
	}
	list := []exact{no}
	if in.Op == "in" {
		list = s.literals(in)
	}
	if list == nil {
		return nil
	}
	return func(step int) exact {
		v := x(step)
		if v == lacking {
			return lacking
		}
		return truthOf(slices.Contains(list, v))
	}
}

// logical returns && or ||. A side with the value decides gives the result, even if the other side is lacking.
func logical(decides exact, x, y formula) formula {
	return func(step int) exact {
		a := x(step)
		if a == decides {
			return a
		}
		b := y(step)
		if a == lacking && b != decides {
			return lacking
		}
		return b
	}
}

func binary(op string, x, y formula) formula {
	switch op {
	case "+":
		return func(step int) exact { return x(step).plus(y(step)) }
	case "-":
		return func(step int) exact { return x(step).plus(y(step).negated()) }
	}
	ifLess := truthOf(op == "<" || op == "<=" || op == "!=")
	ifEqual := truthOf(op == "==" || op == "<=" || op == ">=")
	ifGreater := truthOf(op == ">" || op == ">=" || op == "!=")
	return func(step int) exact {
		switch a, b := x(step), y(step); {
		case a == lacking || b == lacking:
			return lacking
		case a == b:
			return ifEqual
		case a.less(b):
			return ifLess
		}
		return ifGreater
	}
}
