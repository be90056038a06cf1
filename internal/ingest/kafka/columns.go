package kafka

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"
)

// columns has a converter for each column whose values a mapping could not use as they are.
type columns map[string]converter

// A converter returns the JSON for a value that is not null.
type converter func(gjson.Result) (string, error)

// converters has Debezium's types by the last part of their names. Kafka Connect's own Date, Time
// and Timestamp are the same.
var converters = map[string]converter{
	"VariableScaleDecimal": variableDecimal,
	"Date":                 moment(time.DateOnly, func(n int64) time.Time { return time.Unix(max(min(n, 1<<32), -1<<32)*86400, 0) }),
	"Timestamp":            moment(time.RFC3339Nano, time.UnixMilli),
	"MicroTimestamp":       moment(time.RFC3339Nano, time.UnixMicro),
	"NanoTimestamp":        moment(time.RFC3339Nano, unixNano),
	"Time":                 moment(timeOfDay, time.UnixMilli),
	"MicroTime":            moment(timeOfDay, time.UnixMicro),
	"NanoTime":             moment(timeOfDay, unixNano),
	"Json":                 embeddedJSON,
}

const timeOfDay = "15:04:05.999999999"

var decimalType = regexp.MustCompile(`^Decimal\((-?[0-9]{1,4})\)$`)

// parseTypes reads Config.Types.
func parseTypes(names map[string]string) (columns, error) {
	types := columns{}
	for _, column := range slices.Sorted(maps.Keys(names)) {
		if m := decimalType.FindStringSubmatch(names[column]); m != nil {
			scale, _ := strconv.ParseInt(m[1], 10, 64)
			types[column] = decimal(scale)
		} else if types[column] = converters[names[column]]; types[column] == nil {
			return nil, fmt.Errorf("types: %s has the unknown type %q: give Decimal(SCALE), %s", column, names[column],
				strings.Join(slices.Sorted(maps.Keys(converters)), ", "))
		}
	}
	return types, nil
}

// schemaColumns reads the schema of a struct.
func schemaColumns(schema gjson.Result) columns {
	types := columns{}
	for _, field := range schema.Get("fields").Array() {
		convert := schemaConverter(field)
		if items := schemaConverter(field.Get("items")); items != nil {
			convert = array(items)
		}
		if convert != nil {
			types[field.Get("field").Str] = convert
		}
	}
	return types
}

func schemaConverter(schema gjson.Result) converter {
	name := schema.Get("name").Str
	if name == "org.apache.kafka.connect.data.Decimal" {
		return decimal(schema.Get("parameters.scale").Int())
	}
	for _, prefix := range []string{"io.debezium.time.", "io.debezium.data.", "org.apache.kafka.connect.data."} {
		if short, ok := strings.CutPrefix(name, prefix); ok {
			return converters[short]
		}
	}
	return nil
}

// unavailable stands, as text or as bytes, for a large value that an update did not change.
const unavailable = "__debezium_unavailable_value"

var unavailableBytes = base64.StdEncoding.EncodeToString([]byte(unavailable))

// row returns the JSON of a row with converted values and without unavailable ones, or null.
func (c columns) row(row gjson.Result) (string, error) {
	if row.Type == gjson.Null {
		return "null", nil
	}
	if row.Type == gjson.String { // a document of MongoDB
		text, _ := embeddedJSON(row)
		row = gjson.Parse(text)
	}
	if !row.IsObject() {
		return "", errors.New("it is not an object")
	}
	var o object
	for name, value := range row.ForEach {
		if value.Str == unavailable || value.Str == unavailableBytes {
			continue
		}
		raw := value.Raw
		if convert := c[name.Str]; convert != nil && value.Type != gjson.Null {
			var err error
			if raw, err = convert(value); err != nil {
				return "", fmt.Errorf("column %.100q: %w", name.Str, err)
			}
		}
		o.raw(name.Str, raw)
	}
	return o.String(), nil
}

func array(item converter) converter {
	return func(v gjson.Result) (string, error) {
		var items []string
		for _, e := range v.Array() {
			raw := e.Raw
			if e.Type != gjson.Null {
				var err error
				if raw, err = item(e); err != nil {
					return "", err
				}
			}
			items = append(items, raw)
		}
		return "[" + strings.Join(items, ",") + "]", nil
	}
}

// maxDigits limits the scale of a decimal, and its bytes.
const maxDigits = 1000

// decimal converts the digits of a number, in two's complement and base64, to an exact JSON number.
func decimal(scale int64) converter {
	return func(v gjson.Result) (string, error) {
		if v.Type == gjson.Number { // the converter has decimal.format NUMERIC
			return v.Raw, nil
		}
		bytes, err := base64.StdEncoding.DecodeString(v.Str)
		if err != nil || len(bytes) == 0 {
			return "", errors.New("it is not a decimal in base64")
		}
		if len(bytes) > maxDigits || scale > maxDigits || scale < -maxDigits {
			return "", fmt.Errorf("the decimal has more than %d digits", maxDigits)
		}
		n := new(big.Int).SetBytes(bytes)
		if bytes[0] >= 0x80 {
			n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(bytes))))
		}
		power := new(big.Int).Exp(big.NewInt(10), big.NewInt(max(scale, -scale)), nil)
		if scale <= 0 {
			return n.Mul(n, power).String(), nil
		}
		return new(big.Rat).SetFrac(n, power).FloatString(int(scale)), nil
	}
}

func variableDecimal(v gjson.Result) (string, error) {
	return decimal(v.Get("scale").Int())(v.Get("value"))
}

func unixNano(n int64) time.Time { return time.Unix(0, n) }

// moment converts a count of units since 1970, or since midnight, to text.
func moment(layout string, of func(int64) time.Time) converter {
	return func(v gjson.Result) (string, error) {
		n, err := strconv.ParseInt(v.Raw, 10, 64)
		if err != nil {
			return "", errors.New("it is not a whole number, as its type of time requires")
		}
		switch t := of(n).UTC(); {
		case t.Year() > 9999:
			return `"infinity"`, nil
		case t.Year() < 0:
			return `"-infinity"`, nil
		default:
			return `"` + t.Format(layout) + `"`, nil
		}
	}
}

// embeddedJSON converts the text of a JSON column to its value. Other text stays text.
func embeddedJSON(v gjson.Result) (string, error) {
	if v.Type == gjson.String && json.Valid([]byte(v.Str)) {
		return v.Str, nil
	}
	return v.Raw, nil
}
