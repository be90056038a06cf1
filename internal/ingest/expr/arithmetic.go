package expr

import (
	"fmt"
	"math/big"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"
)

// arithmetic has the operators that calculate exactly, and with whole numbers mixed in.
var arithmetic = map[string]func(result, a, b *big.Rat) *big.Rat{
	operators.Add: (*big.Rat).Add, operators.Subtract: (*big.Rat).Sub, operators.Multiply: (*big.Rat).Mul, operators.Divide: (*big.Rat).Quo,
}

// comparisons has the results of a comparison for which an operator holds: less, equal, greater.
var comparisons = map[string][3]bool{
	operators.Less: {true, false, false}, operators.LessEquals: {true, true, false},
	operators.Greater: {false, false, true}, operators.GreaterEquals: {false, true, true},
}

// mixedNumbers lets the compiler accept a whole number beside a decimal.
func mixedNumbers() (options []cel.EnvOption) {
	for operator := range arithmetic {
		options = append(options, cel.Function(operator,
			cel.Overload(operator+"int_double", []*cel.Type{cel.IntType, cel.DoubleType}, cel.DynType),
			cel.Overload(operator+"double_int", []*cel.Type{cel.DoubleType, cel.IntType}, cel.DynType)))
	}
	return options
}

// exactly replaces the calls in which CEL would lose digits. Its standard functions cannot be declared anew.
func exactly(node interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	call, ok := node.(interpreter.InterpretableCall)
	if !ok {
		return node, nil
	}
	c := &exactCall{id: call.ID(), function: call.Function(), args: call.Args()}
	if _, compares := comparisons[c.function]; compares || arithmetic[c.function] != nil ||
		c.function == overloads.TypeConvertString || c.function == overloads.TypeConvertDouble {
		return c, nil
	}
	return node, nil
}

// exactCall is an operator with two operands, or a conversion with one.
type exactCall struct {
	id       int64
	function string
	args     []interpreter.InterpretableV2
}

// ID implements interpreter.Interpretable.
func (c *exactCall) ID() int64 { return c.id }

// Eval implements interpreter.Interpretable.
func (c *exactCall) Eval(a interpreter.Activation) ref.Val {
	return interpreter.EvalActivation(a, c.Exec)
}

// Exec implements interpreter.InterpretableV2.
func (c *exactCall) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	var v [2]ref.Val
	for i, arg := range c.args {
		if v[i] = arg.Exec(frame); types.IsUnknownOrError(v[i]) {
			return v[i]
		}
	}
	r := recordOf(frame)
	if holds, compares := comparisons[c.function]; compares {
		order := compare(v[0], v[1])
		if i, ok := order.(types.Int); ok {
			return types.Bool(holds[i+1])
		}
		return order
	}
	switch {
	case c.function == overloads.TypeConvertString && v[0] == types.NullValue && r.NoNullText:
		return types.NewErr("the value is null")
	case c.function == overloads.TypeConvertString:
		r.NullText = r.NullText || v[0] == types.NullValue
		if text, ok := decimalOf(v[0]); ok && !r.Floating {
			return types.String(text)
		}
		return v[0].ConvertToType(types.StringType)
	case c.function == overloads.TypeConvertDouble:
		return toDecimal(v[0], r.Floating)
	case r.Floating:
		return c.standard(v[0], v[1])
	}
	return c.calculate(v[0], v[1], r)
}

func compare(a, b ref.Val) ref.Val {
	_, longA := a.(longNumber)
	_, longB := b.(longNumber)
	if longA || longB {
		if x, y := exactOf(a), exactOf(b); x != nil && y != nil {
			return types.Int(x.Cmp(y))
		}
	}
	if a, ok := a.(traits.Comparer); ok {
		return a.Compare(b)
	}
	return types.NoSuchOverloadErr()
}

func toDecimal(v ref.Val, floating bool) ref.Val {
	nearest := v.ConvertToType(types.DoubleType)
	if floating || types.IsError(nearest) {
		return nearest
	}
	if text, ok := v.(types.String); ok {
		return parseNumber(string(text))
	}
	if exact := exactOf(v); exact != nil {
		return numberOf(exact)
	}
	return nearest
}

func (c *exactCall) calculate(a, b ref.Val, r *Record) ref.Val {
	if kind := a.Type(); kind == b.Type() && kind != types.DoubleType {
		result := c.standard(a, b)
		// Mappings rely on CEL's division of whole numbers, so it stays.
		if whole, ok := a.(traits.Modder); ok && c.function == operators.Divide && !types.IsError(result) && whole.Modulo(b).Equal(types.IntZero) != types.True {
			r.Remainder = fmt.Sprintf("%v / %v gives %v", a, b, result)
		}
		return result
	}
	x, y := exactOf(a), exactOf(b)
	switch {
	case (x == nil) != (y == nil) && (a.Type() == types.StringType || b.Type() == types.StringType):
		return types.NewErr("a text and a number cannot be combined: double(...) makes a number of a text, and string(...) a text of a number")
	case x == nil || y == nil:
		return c.standard(a, b)
	case c.function == operators.Divide && y.Sign() == 0:
		return a.ConvertToType(types.DoubleType).(traits.Divider).Divide(types.Double(0))
	}
	return numberOf(arithmetic[c.function](new(big.Rat), x, y))
}

// standard is the operator as CEL has it.
func (c *exactCall) standard(a, b ref.Val) ref.Val {
	if a, ok := a.(traits.Adder); ok && c.function == operators.Add {
		return a.Add(b)
	}
	if a, ok := a.(traits.Subtractor); ok && c.function == operators.Subtract {
		return a.Subtract(b)
	}
	if a, ok := a.(traits.Multiplier); ok && c.function == operators.Multiply {
		return a.Multiply(b)
	}
	if a, ok := a.(traits.Divider); ok && c.function == operators.Divide {
		return a.Divide(b)
	}
	return types.NoSuchOverloadErr()
}
