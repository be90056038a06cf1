package expr

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// A Record is what expressions are evaluated on. It is decoded at most once, and only if an
// expression needs the interpreter. It is not for concurrent use.
type Record struct {
	// JSON must be resolved: no object has equal keys.
	JSON jsonrecords.Value
	// Floating calculates in binary floating point and takes no default for null, as releases up to 5a22e39 did. It shows what those
	// have sent.
	Floating bool
	// Remainder is set by a division of whole numbers that drops one, to a text such as "1999 / 100 gives 19".
	Remainder string
	// NoNullText makes string(null) a missing value. Otherwise it is "null", and sets NullText.
	NoNullText, NullText bool
	item                 jsonrecords.Value
	decoded, decodedItem any
	// sorted decodes each object as a sortedObject.
	sorted bool
}

// itself is the name under which a call finds its Record. No expression can have it.
const itself = "@record"

func recordOf(a cel.Activation) *Record {
	found, _ := a.ResolveName(itself)
	return found.(*Record)
}

type activation Record

// ResolveName implements cel.Activation.
func (a *activation) ResolveName(name string) (any, bool) {
	switch {
	case name == itself:
		return (*Record)(a), true
	case name == itemVariable && a.item != "":
		if a.decodedItem == nil {
			a.decodedItem = (*Record)(a).decode(a.item)
		}
		return a.decodedItem, true
	case name != variable:
		return nil, false
	}
	if a.decoded == nil {
		a.decoded = (*Record)(a).decode(a.JSON)
	}
	return a.decoded, true
}

// Parent implements cel.Activation.
func (a *activation) Parent() cel.Activation { return nil }

// decode keeps numbers exact.
func (r *Record) decode(v jsonrecords.Value) any {
	switch v.Kind() {
	case jsonrecords.Bool:
		return v == "true"
	case jsonrecords.String:
		return v.Text()
	case jsonrecords.Number:
		if n, err := strconv.ParseInt(string(v), 10, 64); err == nil {
			return n
		}
		if n, err := strconv.ParseUint(string(v), 10, 64); err == nil {
			return n
		}
		number := parseNumber(string(v))
		if long, ok := number.(longNumber); ok && r.Floating {
			return long.Double
		}
		return number
	case jsonrecords.Array:
		list := []any{}
		for _, element := range v.All() {
			list = append(list, r.decode(element))
		}
		return list
	case jsonrecords.Object:
		object := map[string]any{}
		for key, value := range v.All() {
			object[key] = r.decode(value)
		}
		if r.sorted {
			return newSortedObject(object)
		}
		return object
	}
	return types.NullValue
}

// textOf writes a value as the data of a step has it.
func textOf(v ref.Val) (string, error) {
	switch v := v.(type) {
	case types.Null:
		return "", Missing("")
	case types.String:
		return string(v), nil
	case types.Bool:
		return strconv.FormatBool(bool(v)), nil
	case types.Int:
		return strconv.FormatInt(int64(v), 10), nil
	case types.Uint:
		return strconv.FormatUint(uint64(v), 10), nil
	case types.Double, longNumber:
		if text, ok := decimalOf(v); ok {
			return text, nil
		}
		return "", errors.New("the number is too large, or comes from a division by zero")
	case types.Timestamp:
		return v.UTC().Format(time.RFC3339Nano), nil
	case types.Duration:
		return v.Duration.String(), nil
	}
	return "", fmt.Errorf("the value is of type %s, and must be a text or a number", v.Type().TypeName())
}
