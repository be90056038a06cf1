package kafka

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
)

// addedPrefix begins the names of the fields and headers that flattening adds, unless it is told otherwise.
const addedPrefix = "__"

// openFlattened opens a row that Debezium's ExtractNewRecordState or ExtractNewDocumentState has taken out of its change.
func (d *debezium) openFlattened(r *kgo.Record, tr *trail) (source.Record, error) {
	row, schema, err := payloadOf(r)
	if err != nil {
		return source.Record{}, err
	}
	if row.Get("op").Type == gjson.String && row.Get("source").IsObject() && row.Get("after").Exists() {
		return source.Record{}, errors.New("the record is a whole change of Debezium, and no flattened row: set envelope: debezium")
	}
	if isHeartbeat(row) && connectorOf(r) != "" { // without its key, it could be a row
		tr.Pulse.beat(r, row)
		return source.Record{}, nil
	}
	var columns, added, origin object
	for name, value := range row.ForEach {
		if strings.HasPrefix(name.Str, addedPrefix) {
			added.raw(name.Str, value.Raw)
			addToOrigin(&origin, name.Str, value.Raw)
		} else {
			columns.raw(name.Str, value.Raw)
		}
	}
	for name, value := range lastHeaders(r) {
		if strings.HasPrefix(name, addedPrefix) {
			addToOrigin(&origin, name, headerValue(value))
		}
	}
	c := &change{Record: r, flat: true, schema: schema, origin: gjson.Parse(origin.String())}
	c.transaction = c.origin.Get("transaction_id").Str
	c.op = cmp.Or(c.origin.Get("op").Str, c.origin.Get("debezium-operation").Str)
	if c.op == "" && row.IsObject() {
		c.op = "u"
		d.warnOnce(c, "the rows do not say their op, so those of a snapshot are judged as changes: add op to add.fields of the transformation")
	}
	switch {
	case c.op == "t" || c.op == "m":
	case row.Type == gjson.Null:
		return d.flatTombstone(c, tr)
	case c.op == "d" || c.origin.Get("deleted").Bool():
		c.op, c.before = "d", gjson.Parse(columns.String())
	default:
		c.after = gjson.Parse(columns.String())
	}
	record, before, after, err := d.read(c, tr)
	if err != nil || before == "" {
		return source.Record{}, err
	}
	if c.op == "d" {
		after = before
	}
	record.JSON = flatRow(after, &added, c.names())
	return record, nil
}

// flatTombstone opens a record without a value. It is the delete itself, unless it follows one that was rewritten.
func (d *debezium) flatTombstone(c *change, tr *trail) (source.Record, error) {
	if tr.followsDelete(c.Key) {
		return source.Record{}, nil
	}
	names := c.names()
	if len(tr.Tables) == 1 {
		names = tr.Tables[0].Source
	}
	var added object
	for _, field := range d.reads.added {
		name := originName(field)
		value := cmp.Or(c.origin.Get(gjson.Escape(name)).Raw, gjson.Get(names, gjson.Escape(name)).Raw, map[string]string{"op": `"d"`, "deleted": `"true"`}[name])
		switch {
		case value != "":
			added.raw(field, value)
		case !slices.Contains(tableFields, name):
		case len(tr.Tables) == 0 && !tr.Past:
			return source.Record{}, nil // no row was read that it could delete
		default: // a when would let it through to the instances of every table
			return source.Record{}, errors.New("the delete has no value, and so no " + field + ": set delete.tombstone.handling.mode to rewrite")
		}
	}
	key, err := d.keyOf(c)
	if err != nil {
		return source.Record{}, err
	}
	tr.Deleted = hashOf(c.Key) // the tombstone of the delete may be kept too
	record := source.Record{Kind: source.Delete, JSON: flatRow(key.Raw, &added, names), Time: c.time()}
	record.Database, record.LogPlace = c.commit()
	return record, nil
}

// flatRow returns a row with the fields that were added to it. For the key table of a step it also gets source, unless that is a column.
func flatRow(columns string, added *object, names string) string {
	row := gjson.Parse(columns)
	o := without(row)
	for name, value := range gjson.Parse(added.String()).ForEach {
		o.raw(name.Str, value.Raw)
	}
	if names != "{}" && !row.Get("source").Exists() {
		o.raw("source", names)
	}
	return o.String()
}

// originName returns the name in Debezium's source of a field that add.fields or add.headers has added. It is empty for the times at
// which the connector has written the record.
func originName(added string) string {
	name := strings.TrimPrefix(added, addedPrefix)
	if name == "ts_ms" || name == "ts_us" || name == "ts_ns" {
		return ""
	}
	return strings.TrimPrefix(name, "source_")
}

func addToOrigin(origin *object, added, value string) {
	if name := originName(added); name != "" {
		origin.raw(name, value)
	}
}

// headerValue returns the JSON of a header, which Kafka Connect writes as plain text unless it has the JSON converter for headers too.
func headerValue(value []byte) string {
	switch {
	case value == nil:
		return "null"
	case !json.Valid(value):
		return string(gjson.AppendJSONString(nil, string(value)))
	}
	payload, _ := unwrap(string(value))
	return payload.Raw
}
