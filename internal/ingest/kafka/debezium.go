package kafka

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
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
	log   *slog.Logger
	// schemas has the columns by the text of a schema, which every record of a table repeats.
	schemas     map[string]columns
	schemaBytes int
}

func (d *debezium) open(r *kgo.Record) (source.Record, error) {
	if len(r.Value) == 0 || string(r.Value) == "null" {
		return source.Record{}, nil // the tombstone after a delete
	}
	text, err := jsonObject(r.Value)
	if err != nil {
		return source.Record{}, err
	}
	change, schema := unwrap(text)
	if change.Type == gjson.Null {
		return source.Record{}, nil // the same, from an old converter
	}
	var record source.Record
	op := change.Get("op").Str
	switch op {
	case "c", "u":
	case "r":
		record.Kind = source.Snapshot
	case "d":
		record.Kind = source.Delete
	case "t":
		d.log.Warn("a table was truncated: its instances stay in Spex", "topic", r.Topic, "partition", r.Partition, "offset", r.Offset)
		return source.Record{}, nil
	case "m":
		return source.Record{}, nil // a message in the database's log, about no row
	default:
		return source.Record{}, errors.New("the record is no change of Debezium: it has no op of c, u, d or r; for flattened rows, set envelope: json")
	}
	if record.JSON, err = d.withRows(change, schema, op, r.Key); err != nil {
		return source.Record{}, err
	}
	origin := change.Get("source")
	if micros := origin.Get("ts_us").Int(); micros > 0 {
		record.Time = time.UnixMicro(micros).UTC()
	} else if millis := origin.Get("ts_ms").Int(); millis > 0 {
		record.Time = time.UnixMilli(millis).UTC()
	}
	if op != "r" {
		record.EventID = changeID(change, origin, op, r.Key)
	}
	return record, nil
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

// withRows returns the change with readable values in before and after, which it always has.
func (d *debezium) withRows(change, schema gjson.Result, op string, key []byte) (string, error) {
	types := d.columnsOf(schema, func(s gjson.Result) gjson.Result { return s.Get(`fields.#(field=="after")`) })
	before, err := types.row(change.Get("before"))
	if err != nil {
		return "", fmt.Errorf("before: %w", err)
	}
	after, err := types.row(change.Get("after"))
	if err != nil {
		return "", fmt.Errorf("after: %w", err)
	}
	if op == "d" {
		before, err = d.deletedRow(before, key)
	} else if after == "null" {
		err = errors.New("the change has no row under after")
	}
	if err != nil {
		return "", err
	}
	o := without(change, "before", "after")
	o.raw("before", before)
	o.raw("after", after)
	return o.String(), nil
}

// deletedRow returns what is known of a deleted row. If the database logs only the key, Debezium
// fills the other columns with null or zero, which a mapping must not take for their values.
func (d *debezium) deletedRow(before string, key []byte) (string, error) {
	text, err := jsonObject(key)
	if err != nil && before == "null" {
		return "", errors.New("the delete names no row: it has nothing under before, and its key is no JSON object")
	} else if err != nil {
		return before, nil
	}
	row, schema := unwrap(text)
	keys := row.Map()
	for name, value := range gjson.Parse(before).Map() {
		if !keys[name].Exists() && !zero.MatchString(value.Raw) {
			return before, nil
		}
	}
	if text, err = d.columnsOf(schema, func(s gjson.Result) gjson.Result { return s }).row(row); err != nil {
		return "", fmt.Errorf("the key: %w", err)
	}
	return text, nil
}

// zero matches the JSON of the zero of each type of column.
var zero = regexp.MustCompile(`^(null|false|0(\.0*)?|\[\]|\{\}|"(|\{\}|AA==|0(\.0*)?|[0:-]+|1970-01-01(T00:00:00[.0]*Z)?)")$`)

// columnsOf returns the types of the columns. row finds the struct that has them in the schema.
func (d *debezium) columnsOf(schema gjson.Result, row func(gjson.Result) gjson.Result) columns {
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
		types = schemaColumns(row(gjson.Parse(text)))
		d.schemas[text] = types
	}
	return types
}

// logPositions has the fields of source that locate a change in the log of its database: for
// PostgreSQL, for MySQL and MariaDB, and for SQL Server.
var logPositions = [][]string{{"lsn"}, {"file", "pos", "row"}, {"change_lsn", "event_serial_no"}}

// changeID identifies a change, which a connector writes again after a crash. A position in the log
// alone does not: the rows of one statement may share it. It is empty for other databases.
func changeID(change, origin gjson.Result, op string, key []byte) string {
	for _, fields := range logPositions {
		if origin.Get(fields[0]).Type == gjson.Null {
			continue
		}
		parts := []string{origin.Get("name").Raw, origin.Get("table").Raw, op, string(key), change.Get("after").Raw}
		for _, field := range fields {
			parts = append(parts, origin.Get(field).Raw)
		}
		sum := sha256.Sum256([]byte(strings.Join(parts, "\n")))
		return hex.EncodeToString(sum[:16])
	}
	return ""
}
