package compile

// The part of the naive evaluator that multiplies, rounds and chooses.

import (
	"fmt"
	"math/big"
)

// multiply returns a product of the type t, and why it is unknown although its factors are known.
func multiply(t dataType, a, b any) (product any, excess string) {
	if a == nil || b == nil {
		return nil, ""
	}
	r := new(big.Rat).Mul(a.(*big.Rat), b.(*big.Rat))
	switch {
	case decimal(r) != nil:
		return r, ""
	case new(big.Rat).Mul(r, big.NewRat(1e18, 1)).IsInt():
		return nil, "too many digits before the point"
	case t == duration:
		return nil, "part of a nanosecond"
	}
	return nil, "too many digits after the point"
}

// product multiplies a number or a duration by a number.
func (g author) product(t dataType, a, b term) term {
	g.forms[map[dataType]string{number: "number * number", duration: "duration * number"}[t]] = true
	return term{a.within(asProduct) + " * " + b.within(asProduct-1), asProduct, func(s scene) any {
		product, excess := multiply(t, a.value(s), b.value(s))
		if excess != "" {
			g.seen[excess]++
		}
		return product
	}}
}

// equation compares the product of two constants with its exact value. A comparison with a random value would miss a wrong last digit.
func (g author) equation() term {
	t := pick(g, number, duration)
	product, other := g.product(t, g.literal(t), g.literal(number)), g.literal(t)
	if t == number && pick(g, false, true) {
		product = g.rounding(product, pick(g, "round", "floor", "ceil"), pick(g, 0, 1, 2))
	}
	if exact, known := product.value(scene{}).(*big.Rat); known {
		nanoseconds := new(big.Rat).Mul(exact, big.NewRat(1e18, 1)).Num()
		if t == number {
			other = literalOf(t, exact.FloatString(18))
		} else if nanoseconds.IsInt64() {
			other = literalOf(t, nanoseconds.String()+"ns")
		}
	}
	return join(product, pick(g, "==", "!="), asComparison, other)
}

func (g author) choice(condition, a, b term) term {
	g.forms["?:"] = true
	return term{condition.within(asOr) + " ? " + a.within(asOr) + " : " + b.source, asChoice, func(s scene) any {
		switch condition.value(s) {
		case true:
			return a.value(s)
		case false:
			return b.value(s)
		}
		return nil
	}}
}

func (g author) magnitude(e term) term {
	g.forms["math.abs"] = true
	return term{"math.abs(" + e.source + ")", 0, func(s scene) any {
		if r, ok := e.value(s).(*big.Rat); ok {
			return new(big.Rat).Abs(r)
		}
		return nil
	}}
}

func (g author) rounding(e term, how string, digits int) term {
	g.forms["math.round"] = true
	scale := new(big.Rat).SetInt(new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(digits)), nil))
	floor := func(r *big.Rat) *big.Rat { return new(big.Rat).SetInt(new(big.Int).Div(r.Num(), r.Denom())) }
	ceil := func(r *big.Rat) *big.Rat { return new(big.Rat).Neg(floor(new(big.Rat).Neg(r))) }
	return term{fmt.Sprintf("math.%s(%s, %d)", how, e.source, digits), 0, func(s scene) any {
		r, known := e.value(s).(*big.Rat)
		if !known {
			return nil
		}
		half := big.NewRat(1, 2)
		r = new(big.Rat).Mul(r, scale)
		switch {
		case how == "floor":
			r = floor(r)
		case how == "ceil":
			r = ceil(r)
		case r.Sign() < 0:
			r = ceil(r.Sub(r, half))
		default:
			r = floor(r.Add(r, half))
		}
		return decimal(r.Quo(r, scale))
	}}
}

// sumOfProducts multiplies the amount of each earlier step with an action by a constant, and adds the results.
func (g author) sumOfProducts() term {
	g.forms["sum()"] = true
	factor := g.literal(number)
	return g.total("sum(%s, data.amount * "+factor.source+")", new(big.Rat), func(sum any, e event) any {
		product, _ := multiply(number, lookUp(number, e.data), factor.value(scene{}))
		return add(sum, product)
	})
}
