package expr

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
)

// A types.Double stands for the shortest decimal that gives it: 0.1, not the binary fraction beside it. That holds any number
// of up to 15 digits, and all functions of CEL know the type. Only a number that no Double stands for is a longNumber.

// longNumber is a number with many digits, or a quotient without an end. To CEL it is a double, the nearest one.
type longNumber struct {
	types.Double
	exact *big.Rat
}

const (
	// maxNumberBytes bounds the text of a number that is kept exact.
	maxNumberBytes = 400
	// quotientDecimals is where a quotient without an end is rounded. Rules read no more.
	quotientDecimals = 18
)

// parseNumber reads a decimal. It is infinite if it is out of the range of a double.
func parseNumber(text string) ref.Val {
	f, _ := strconv.ParseFloat(text, 64)
	if len(text) <= 15 || len(text) > maxNumberBytes || f == 0 || math.IsInf(f, 0) {
		return types.Double(f)
	}
	// C prints 0.1 as 0.10000000000000001.
	if text == strconv.FormatFloat(f, 'g', 17, 64) && len(strconv.FormatFloat(f, 'g', -1, 64)) <= 12 {
		return types.Double(f)
	}
	if exact, ok := new(big.Rat).SetString(text); ok {
		return numberOf(exact)
	}
	return types.Double(f)
}

func numberOf(exact *big.Rat) ref.Val {
	f, _ := exact.Float64()
	if short := exactOf(types.Double(f)); short == nil || short.Cmp(exact) == 0 {
		return types.Double(f)
	}
	return longNumber{types.Double(f), exact}
}

// exactOf returns nil unless v is a finite number. The result must not be changed.
func exactOf(v ref.Val) *big.Rat {
	switch v := v.(type) {
	case types.Int:
		return new(big.Rat).SetInt64(int64(v))
	case types.Uint:
		return new(big.Rat).SetUint64(uint64(v))
	case types.Double:
		exact, _ := new(big.Rat).SetString(strconv.FormatFloat(float64(v), 'g', -1, 64))
		return exact
	case longNumber:
		return v.exact
	}
	return nil
}

// decimalOf writes a number that is no integer to CEL, without an exponent.
func decimalOf(v ref.Val) (text string, ok bool) {
	switch v := v.(type) {
	case types.Double:
		f := float64(v)
		return strconv.FormatFloat(f, 'f', -1, 64), !math.IsNaN(f) && !math.IsInf(f, 0)
	case longNumber:
		if decimals, ends := v.exact.FloatPrec(); ends {
			return v.exact.FloatString(decimals), true
		}
		return strings.TrimSuffix(strings.TrimRight(v.exact.FloatString(quotientDecimals), "0"), "."), true
	}
	return "", false
}

// Equal implements ref.Val.
func (n longNumber) Equal(other ref.Val) ref.Val {
	exact := exactOf(other)
	return types.Bool(exact != nil && exact.Cmp(n.exact) == 0)
}

// Negate implements traits.Negater.
func (n longNumber) Negate() ref.Val { return longNumber{-n.Double, new(big.Rat).Neg(n.exact)} }

// ConvertToType implements ref.Val.
func (n longNumber) ConvertToType(to ref.Type) ref.Val {
	switch whole := new(big.Int).Quo(n.exact.Num(), n.exact.Denom()); {
	case to == types.IntType && whole.IsInt64():
		return types.Int(whole.Int64())
	case to == types.UintType && whole.IsUint64():
		return types.Uint(whole.Uint64())
	}
	return n.Double.ConvertToType(to)
}
