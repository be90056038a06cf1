package expr

import (
	"fmt"
	"math"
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
	JSON    jsonrecords.Value
	decoded any
}

type activation Record

// ResolveName implements cel.Activation.
func (a *activation) ResolveName(name string) (any, bool) {
	if name != variable {
		return nil, false
	}
	if a.decoded == nil {
		a.decoded = decode(a.JSON)
	}
	return a.decoded, true
}

// Parent implements cel.Activation.
func (a *activation) Parent() cel.Activation { return nil }

// decode keeps whole numbers of up to 64 bits exact.
func decode(v jsonrecords.Value) any {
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
		f, _ := strconv.ParseFloat(string(v), 64) // infinite if out of range
		return f
	case jsonrecords.Array:
		list := []any{}
		for _, element := range v.All() {
			list = append(list, decode(element))
		}
		return list
	case jsonrecords.Object:
		object := map[string]any{}
		for key, value := range v.All() {
			object[key] = decode(value)
		}
		return object
	}
	return types.NullValue
}

// maxExact is where a double can no longer tell whole numbers apart.
const maxExact = 1 << 53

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
	case types.Double:
		if f := float64(v); math.IsNaN(f) || math.Abs(f) >= maxExact {
			return "", fmt.Errorf("the number %g is not exact: name its field alone, or calculate with whole numbers of 64 bits", f)
		}
		return strconv.FormatFloat(float64(v), 'f', -1, 64), nil
	case types.Timestamp:
		return v.UTC().Format(time.RFC3339Nano), nil
	case types.Duration:
		return v.Duration.String(), nil
	}
	return "", fmt.Errorf("the value is of type %s, and must be a text or a number", v.Type().TypeName())
}
