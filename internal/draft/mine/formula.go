package mine

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// formula returns the value of an expression at a step of the instance in a screen.
type formula func(step int) exact

// translate sets the formulas of a rule from its compiled program. It reports whether the screen knows all of the program.
func (s *screen) translate(r *screenedRule, program []*typesv1.Instruction) bool {
	switch list := s.formulas(program, r.per); len(list) {
	case 0:
		return false
	case 1:
		r.when, r.value = func(int) exact { return yes }, list[0]
	default:
		r.when, r.value = list[0], list[1]
	}
	return true
}

// formulas returns the formula of a program, after that of its when if it has one. It returns nil if the screen does not know all of it.
func (s *screen) formulas(program []*typesv1.Instruction, per key) (stack []formula) {
	for i, in := range program {
		var f formula
		top := len(stack) - 1
		switch in.Op {
		case "when":
			return stack
		case "const", "data", "meta", "time", "state":
			f = s.operand(in)
		case "count", "sum", "last", "last_time":
			f = s.total(in, per)
		case "has", "!", "neg", "in":
			f, stack = s.unary(in, stack[top]), stack[:top]
		case "&&", "||":
			f, stack = logical(truthOf(in.Op == "||"), stack[top-1], stack[top]), stack[:top-1]
		case "<", "<=", ">", ">=":
			if right := program[i-1]; right.Type == textType || right.Op == "state" { // the numbers of texts have no order
				return nil
			}
			fallthrough
		case "+", "-", "==", "!=":
			f, stack = binary(in.Op, stack[top-1], stack[top]), stack[:top-1]
		case "?:":
			f, stack = either(stack[top-2], stack[top-1], stack[top]), stack[:top-2]
		}
		if f == nil {
			return nil
		}
		s.needsTimes = s.needsTimes || in.Op == "time" || in.Op == "last_time"
		stack = append(stack, f)
	}
	return stack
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
	of := s.action(in.Action)
	var read formula
	switch {
	case len(in.Term) > 0:
		term := s.formulas(rules.Instructions([]*typesv1.Instruction{in})[1:], nil) // the term follows its sum, in order
		if term == nil {
			return nil
		}
		read = term[0]
	case in.Op == "count":
		read = func(int) exact { return exact{whole: 1} }
	case in.Op == "last_time":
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

// either returns c ? x : y.
func either(c, x, y formula) formula {
	return func(step int) exact {
		switch c(step) {
		case yes:
			return x(step)
		case no:
			return y(step)
		}
		return lacking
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
