package kafka

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// maxRecordBytes limits the key, value and headers of a record together.
const maxRecordBytes = 4 << 20

// An opener takes an event out of its envelope. It sets JSON and Kind of the record, and EventID and
// Time if the envelope has them. It leaves JSON empty if there is no event, as in a tombstone. It is
// for one goroutine.
type opener func(*kgo.Record, *trail) (source.Record, error)

func newOpener(c Config, o source.Options) (opener, error) {
	if len(c.Types) > 0 && !c.OfRows() {
		return nil, errors.New("types is only for envelope: debezium, and for envelope: flattened")
	}
	switch c.Envelope {
	case "", "json":
		return plainJSON(o.Log), nil
	case "cloudevents":
		return openCloudEvent, nil
	case "debezium", "flattened":
		types, err := parseTypes(c.Types)
		flat := c.Envelope == "flattened"
		d := &debezium{types: types, reads: newReads(o, flat), log: o.Log, schemas: map[string]columns{}, warned: map[[2]string]bool{}}
		if flat {
			return d.openFlattened, err
		}
		return d.open, err
	}
	return nil, fmt.Errorf("envelope %q: give json, debezium, flattened or cloudevents", c.Envelope)
}

// record returns the record for the sink, without its place and position, or false if there is none.
func (open opener) record(r *kgo.Record, tr *trail) (source.Record, bool) {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	if size > maxRecordBytes {
		return source.Record{Err: fmt.Errorf("the record has %d bytes, and the limit is %d MiB", size, maxRecordBytes>>20)}, true
	}
	record, err := open(r, tr)
	if err != nil {
		return source.Record{Err: err}, true
	}
	if record.JSON == "" {
		return source.Record{}, false
	}
	if record.Time.IsZero() && r.Timestamp.UnixMilli() > 0 {
		record.Time = r.Timestamp.UTC()
	}
	record.JSON, record.AfterGap = withOrigin(record.JSON, r), tr.afterGap
	return record, true
}

// plainJSON returns the opener of records that have no envelope.
func plainJSON(log *slog.Logger) opener {
	var warned bool
	return func(r *kgo.Record, _ *trail) (source.Record, error) {
		if len(r.Value) == 0 { // some producers cannot write null
			return source.Record{}, nil
		}
		text, err := jsonObject(r.Value)
		if !warned && strings.Contains(text, `"__deleted"`) {
			warned = true
			log.Warn("the records look like rows that Debezium has flattened, and deleted ones count as changes: set envelope: flattened", "topic", r.Topic)
		}
		return source.Record{JSON: text}, err
	}
}

// jsonObject returns a value as text, if it is a JSON object, with the last of equal keys. Its errors do not quote the value.
func jsonObject(value []byte) (string, error) {
	// A schema registry puts a zero and the number of the schema in front.
	if len(value) > 5 && value[0] == 0 {
		if value = value[5:]; value[0] != '{' || !json.Valid(value) {
			return "", errors.New("the value looks like Avro or Protobuf of a schema registry: only JSON can be read")
		}
	}
	if !utf8.Valid(value) {
		return "", errors.New("the value is not JSON: it is not text in UTF-8")
	}
	if !json.Valid(value) {
		return "", fmt.Errorf("the value is not JSON: %w", json.Unmarshal(value, new(json.RawMessage)))
	}
	text := strings.TrimSpace(string(value))
	if text[0] != '{' {
		return "", errors.New("the value is JSON, but not an object")
	}
	return string(jsonrecords.Value(text).Resolved()), nil
}

// withOrigin adds the member _kafka to a JSON object. It replaces one of that name.
func withOrigin(text string, r *kgo.Record) string {
	var origin, headers object
	origin.text("topic", r.Topic)
	origin.raw("partition", strconv.Itoa(int(r.Partition)))
	origin.raw("offset", strconv.FormatInt(r.Offset, 10))
	origin.bytes("key", r.Key)
	for name, value := range lastHeaders(r) {
		headers.bytes(name, value)
	}
	origin.raw("headers", headers.String())
	if strings.Contains(text, `"_kafka"`) {
		text = without(gjson.Parse(text), "_kafka").String()
	}
	members, comma := strings.TrimSpace(text[1:len(text)-1]), ","
	if members == "" {
		comma = ""
	}
	return "{" + members + comma + `"_kafka":` + origin.String() + "}"
}

// lastHeaders yields the last header of each name, which is the one that counts in Kafka.
func lastHeaders(r *kgo.Record) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		seen := map[string]bool{}
		for _, h := range slices.Backward(r.Headers) {
			if !seen[h.Key] && !yield(h.Key, h.Value) {
				return
			}
			seen[h.Key] = true
		}
	}
}

// without returns a JSON object without some members.
func without(from gjson.Result, names ...string) *object {
	o := new(object)
	for name, value := range from.ForEach {
		if !slices.Contains(names, name.Str) {
			o.raw(name.Str, value.Raw)
		}
	}
	return o
}

// An object is a JSON object that is being written.
type object struct{ members []byte }

func (o *object) raw(name, value string) {
	if len(o.members) > 0 {
		o.members = append(o.members, ',')
	}
	o.members = append(append(gjson.AppendJSONString(o.members, name), ':'), value...)
}

func (o *object) text(name, value string) {
	o.raw(name, "")
	o.members = gjson.AppendJSONString(o.members, value)
}

// bytes writes null, text, or hexadecimal digits for what is not text.
func (o *object) bytes(name string, value []byte) {
	switch {
	case value == nil:
		o.raw(name, "null")
	case utf8.Valid(value):
		o.text(name, string(value))
	default:
		o.text(name, hex.EncodeToString(value))
	}
}

func (o *object) String() string { return "{" + string(o.members) + "}" }
