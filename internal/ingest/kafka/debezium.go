package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
)

// maxSchemaBytes limits the text of the schemas that are remembered.
const maxSchemaBytes = 8 << 20

// debezium opens the changes that Debezium writes with the JSON converter of Kafka Connect.
type debezium struct {
	// types is for records without a schema.
	types columns
	reads reads
	log   *slog.Logger
	// schemas has the columns by the text of a schema, which every record of a table repeats.
	schemas     map[string]columns
	schemaBytes int
	// warned has the topics and texts of the warnings in the log.
	warned map[[2]string]bool
}

func (d *debezium) warnOnce(c *change, warning string) {
	if which := [2]string{c.Topic, warning}; !d.warned[which] {
		d.warned[which] = true
		d.log.Warn(warning, c.place()...)
	}
}

// A change is a record of Debezium, whole or flattened, with its rows as they are written.
type change struct {
	*kgo.Record
	op            string
	before, after gjson.Result
	// origin is Debezium's source, and schema that of a row.
	origin, schema gjson.Result
	flat           bool
	// written is when the connector made the record, in Unix milliseconds. It is 0 if the value does not say.
	written int64
	// transaction is the id that the connector adds with provide.transaction.metadata, or empty.
	transaction string
}

// open opens a change in Debezium's own envelope.
func (d *debezium) open(r *kgo.Record, tr *trail) (source.Record, error) {
	whole, schema, err := payloadOf(r)
	if err != nil {
		return source.Record{}, err
	}
	if whole.Type == gjson.Null {
		return d.tombstone(r, tr)
	}
	if isHeartbeat(whole) {
		tr.Pulse.beat(r, whole)
		return source.Record{}, nil
	}
	c := &change{Record: r, schema: schema.Get(`fields.#(field=="after")`)}
	var o object
	for name, value := range whole.ForEach {
		switch name.Str {
		case "before":
			c.before = value
			continue
		case "after":
			c.after = value
			continue
		case "op":
			c.op = value.Str
			if c.op == "c" && d.keepsInstance(c, oldKeyHeader) {
				value.Raw = `"u"`
			}
		case "ts_ms":
			c.written = value.Int()
		case "source":
			c.origin = value
		case "transaction":
			c.transaction = value.Get("id").Str
		}
		o.raw(name.Str, value.Raw)
	}
	record, before, after, err := d.read(c, tr)
	if err != nil || before == "" {
		return source.Record{}, err
	}
	if c.op == "d" && d.keepsInstance(c, newKeyHeader) {
		return source.Record{}, nil
	}
	o.raw("before", before)
	o.raw("after", after)
	record.JSON = o.String()
	return record, nil
}

// payloadOf returns the value of a record, which is null for a tombstone, and its schema.
func payloadOf(r *kgo.Record) (payload, schema gjson.Result, err error) {
	if len(r.Value) == 0 || string(r.Value) == "null" {
		return payload, schema, nil
	}
	text, err := jsonObject(r.Value)
	if err != nil {
		return payload, schema, err
	}
	if payload, schema = unwrap(text); payload.Type != gjson.Null && !payload.IsObject() {
		err = errors.New("the payload is JSON, but not an object")
	}
	return payload, schema, err
}

// read returns the record of a change without its JSON, and its rows with readable values. These are empty if it is about no row.
func (d *debezium) read(c *change, tr *trail) (record source.Record, before, after string, err error) {
	switch c.op {
	case "c", "u", "r", "d":
	case "t":
		return source.Record{Kind: source.Truncate}, "null", "{}", nil
	case "m":
		return record, "", "", nil // a message in the database's log
	default:
		return record, "", "", errors.New("the record is no change of Debezium: it has no op of c, u, d or r; for flattened rows, set envelope: flattened")
	}
	tr.Pulse.change(c)
	record.MayHaveExisted = c.header(oldKeyHeader) != nil
	t, known := tr.table(c.names())
	defer func() { tr.keep(t) }()
	if tr.Deleted, record.Time = 0, c.time(); c.op == "r" {
		record.Kind = t.snapshotRow(c, known || tr.Past, tr)
	} else {
		t.changed()
		record.EventID = c.id(tr)
		record.Database, record.LogPlace = c.commit()
		record.Transaction.ID = c.origin.Get("txId").String()
	}
	types := d.columnsOf(c.schema)
	if before, err = types.row(c.before); err != nil {
		return record, "", "", c.within("before", err)
	}
	if after, err = types.row(c.after); err != nil {
		return record, "", "", c.within("after", err)
	}
	switch {
	case c.op == "d":
		record.Kind, tr.Deleted = source.Delete, hashOf(c.Key)
		before, err = d.deletedRow(c, before, t.Logs)
	case after == "null" && c.ofMongoDB():
		err = errors.New("the change has no document under after: set capture.mode to change_streams_update_full, and capture.mode.full.update.type to post_image")
	case after == "null":
		err = errors.New("the change has no row under after")
	default:
		if d.reads.compare(c, &t, tr); c.op == "u" {
			t.Logs = loggedBy(c)
		}
	}
	return record, before, after, err
}

// tombstone opens a record without a value. It follows a delete, and takes its place if compaction has removed that. Without its
// table it could end the instance of another, so then it remains a part of the gap.
func (d *debezium) tombstone(r *kgo.Record, tr *trail) (source.Record, error) {
	if tr.followsDelete(r.Key) || !tr.afterGap || len(tr.Tables) != 1 {
		return source.Record{}, nil
	}
	names := tr.Tables[0].Source
	key, err := d.keyOf(&change{Record: r, origin: gjson.Parse(names)})
	return source.Record{Kind: source.Delete, JSON: fmt.Sprintf(`{"op":"d","source":%s,"before":%s,"after":null}`, names, key.Raw)}, err
}

func (tr *trail) followsDelete(key []byte) bool { return tr.Deleted == hashOf(key) }

// tableFields are the fields of source that name a table.
var tableFields = []string{"connector", "name", "db", "schema", "table", "collection"}

// names returns those of tableFields that the change has, as a JSON object.
func (c *change) names() string {
	var o object
	for _, field := range tableFields {
		if value := c.origin.Get(field); value.Type == gjson.String {
			o.raw(field, value.Raw)
		}
	}
	return o.String()
}

// tableName names the table for a message.
func (c *change) tableName() string {
	if name := cmp.Or(c.origin.Get("table").Str, c.origin.Get("collection").Str); name != "" {
		return fmt.Sprintf("the table %.100s", name)
	}
	return "the topic " + c.Topic
}

// place returns where the change is, for the log.
func (c *change) place() []any {
	return []any{"topic", c.Topic, "partition", c.Partition, "offset", c.Offset}
}

// within adds to an error which row it is about, if there are two.
func (c *change) within(row string, err error) error {
	if c.flat {
		return err
	}
	return fmt.Errorf("%s: %w", row, err)
}

func (c *change) ofMongoDB() bool { return c.origin.Get("connector").Str == "mongodb" }

// time returns when the database made the change, or zero.
func (c *change) time() time.Time {
	if micros := c.origin.Get("ts_us").Int(); micros > 0 {
		return time.UnixMicro(micros).UTC()
	} else if millis := c.origin.Get("ts_ms").Int(); millis > 0 {
		return time.UnixMilli(millis).UTC()
	}
	return time.Time{}
}

// unwrap takes apart what the converter writes with schemas.enable. Other JSON is its own payload.
func unwrap(text string) (payload, schema gjson.Result) {
	whole := gjson.Parse(text)
	for name, value := range whole.ForEach {
		switch name.Str {
		case "schema":
			schema = value
		case "payload":
			payload = value
		default:
			return whole, gjson.Result{}
		}
	}
	if !schema.Exists() || !payload.Exists() {
		return whole, gjson.Result{}
	}
	return payload, schema
}

// columnsOf returns the types of the columns in the schema of a struct.
func (d *debezium) columnsOf(schema gjson.Result) columns {
	if !schema.IsObject() {
		return d.types
	}
	types, ok := d.schemas[schema.Raw]
	if !ok {
		if d.schemaBytes += len(schema.Raw); d.schemaBytes > maxSchemaBytes {
			clear(d.schemas)
			d.schemaBytes = len(schema.Raw)
		}
		text := strings.Clone(schema.Raw) // so that the record is not kept
		types = schemaColumns(gjson.Parse(text))
		d.schemas[text] = types
	}
	return types
}
