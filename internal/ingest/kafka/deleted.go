package kafka

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/tidwall/gjson"
)

// logged is what a database logs of the old row of a table.
type logged uint8

const (
	logsUnknown logged = iota
	logsKey
	logsRow
)

// loggedBy returns what an update shows. PostgreSQL logs as much of a row that is deleted.
func loggedBy(update *change) logged {
	switch {
	case update.flat:
		return logsUnknown
	case update.before.IsObject() && update.before.Get("@keys.#").Int() >= update.after.Get("@keys.#").Int():
		return logsRow
	}
	return logsKey
}

var (
	// zero matches the JSON of the zero of each type of column, and blank those that real rows seldom have.
	zero  = regexp.MustCompile(`^(null|false|0(\.0*)?|\[\]|\{\}|"(|\{\}|AA==|0(\.0*)?|[0:-]+|1970-01-01(T00:00:00[.0]*Z)?)")$`)
	blank = regexp.MustCompile(`^"(|1970-01-01.*)"$`)
)

// deletedRow returns what is known of a deleted row, whose converted values are in before. If the database logs only the key,
// Debezium fills the other columns with null, zero or their defaults, which a mapping must not take for their values.
func (d *debezium) deletedRow(c *change, before string, logs logged) (string, error) {
	key, err := d.keyOf(c)
	switch {
	case errors.Is(err, errNoKey) && before != "null":
		return before, nil
	case err != nil:
		return "", err
	}
	known, keys, written := without(key), key.Map(), c.before.Map()
	defaults := map[string]string{}
	for _, field := range c.schema.Get("fields").Array() {
		defaults[field.Get("field").Str] = field.Get("default").Raw
	}
	// These are about the columns outside the key. actual is set if one has neither zero nor its default.
	var zeros []string
	var nonzero, actual, blanks bool
	row := gjson.Parse(before)
	for name, value := range row.Map() {
		switch {
		case keys[name].Exists():
		case zero.MatchString(value.Raw):
			zeros, blanks = append(zeros, name), blanks || blank.MatchString(value.Raw)
		default:
			nonzero, actual = true, actual || defaults[name] == "" || defaults[name] != written[name].Raw
		}
	}
	switch connector := c.origin.Get("connector").Str; {
	case c.ofMongoDB() && row.Get("_id").Exists():
		return before, nil
	case !nonzero:
		return key.Raw, nil
	case logs == logsRow || connector != "" && connector != "postgresql":
		return before, nil
	case !actual:
		return key.Raw, nil
	case c.schema.IsObject() && logs == logsUnknown:
		return before, nil
	case logs == logsKey: // the replica identity may be an index with further columns
		for _, name := range d.reads.ids {
			if value := row.Map()[name]; value.Exists() && !keys[name].Exists() && !slices.Contains(zeros, name) {
				known.raw(name, value.Raw)
			}
		}
		return known.String(), nil
	}
	d.warnOnce(c, "a deleted row may have defaults in the place of its values, and a when may then pass over the delete: "+
		"if this table of PostgreSQL lacks REPLICA IDENTITY FULL, set that, or schemas.enable for the converter")
	if blanks {
		return without(row, zeros...).String(), nil
	}
	return before, nil
}

var errNoKey = errors.New("the delete names no row: it has no old values, and its key is no JSON object")

// keyOf returns the columns in the key of a record, as its rows have them.
func (d *debezium) keyOf(c *change) (gjson.Result, error) {
	text, err := jsonObject(c.Key)
	if err != nil {
		return gjson.Result{}, errNoKey
	}
	key, schema := unwrap(text)
	if !key.IsObject() {
		return gjson.Result{}, errNoKey
	}
	// MongoDB's key calls it id. A flattened record may not say what its database is.
	if id := key.Get("id"); id.Exists() && (c.ofMongoDB() && !c.flat || c.flat && slices.Contains(d.reads.ids, "_id") && !key.Get("_id").Exists()) {
		o := without(key, "id")
		if c.flat {
			o.raw("_id", id.Raw)
		} else {
			o.raw("_id", d.documentID(id))
		}
		return gjson.Parse(o.String()), nil
	}
	if text, err = d.columnsOf(schema).row(key); err != nil {
		return gjson.Result{}, fmt.Errorf("the key: %w", err)
	}
	return gjson.Parse(text), nil
}

// documentID returns the _id of a document. A key has it in a text, as relaxed Extended JSON. Documents have the strict form, which
// differs for long integers and for bytes, such as those of a UUID.
func (d *debezium) documentID(inKey gjson.Result) string {
	text, _ := embeddedJSON(inKey)
	id := gjson.Parse(text)
	var strict object
	switch binary := id.Get("$binary"); {
	case id.Type == gjson.Number && d.reads.longIDs:
		strict.text("$numberLong", id.Raw)
	case binary.IsObject():
		strict.text("$binary", binary.Get("base64").Str)
		strict.text("$type", binary.Get("subType").Str)
	default:
		return text
	}
	return strict.String()
}
