package postgres

import (
	"bytes"
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/jackc/pglogrepl"
)

// The built-in types that do not become the strings that the server prints.
const (
	typeBool, typeOID                  = 16, 26
	typeInt2, typeInt4, typeInt8       = 21, 23, 20
	typeFloat4, typeFloat8, typeNumber = 700, 701, 1700
	typeJSON, typeJSONB                = 114, 3802
	typeTimestamp, typeTimestampTZ     = 1114, 1184
	typeChar, typeMoney                = 1042, 790
)

// typeCitext stands for the type of that extension, whose OID differs between databases. No type has this one.
const typeCitext = 1

// builtinTypes is for domains, whose base type the stream gives by its name.
var builtinTypes = map[string]uint32{
	"bool": typeBool, "oid": typeOID, "int2": typeInt2, "int4": typeInt4, "int8": typeInt8, "float4": typeFloat4, "float8": typeFloat8,
	"numeric": typeNumber, "json": typeJSON, "jsonb": typeJSONB, "timestamp": typeTimestamp, "timestamptz": typeTimestampTZ,
	"bpchar": typeChar, "money": typeMoney,
}

// A value is a column of a row, as the server prints it.
type value struct {
	text []byte
	null bool
	// absent is set for a value that the server did not send.
	absent bool
}

type column struct {
	name string
	// label is the name in JSON, with its colon.
	label []byte
	typ   uint32
	key   bool
}

// A shape writes the records of a table.
type shape struct {
	table   *table
	columns []column
	// nulls has the names of further columns, which are null in each row.
	nulls []string
	// source is the beginning of the field source.
	source []byte
	buffer []byte
}

func newShape(database string, t *table) *shape {
	b := appendString([]byte(`,"source":{"connector":"postgresql","db":`), []byte(database))
	b = appendString(append(b, `,"schema":`...), []byte(t.Schema))
	return &shape{table: t, source: appendString(append(b, `,"table":`...), []byte(t.Name))}
}

func (s *shape) add(name string, typ uint32, key bool) {
	s.columns = append(s.columns, column{name, append(appendString(nil, []byte(name)), ':'), typ, key})
}

// object returns a row as JSON, which is valid until the next call.
func (s *shape) object(row []value) []byte {
	b := append(s.buffer[:0], '{')
	for i, v := range row {
		if v.absent {
			continue
		}
		if len(b) > 1 {
			b = append(b, ',')
		}
		b = appendValue(append(b, s.columns[i].label...), s.columns[i].typ, v)
	}
	for _, name := range s.nulls {
		if len(b) > 1 {
			b = append(b, ',')
		}
		b = append(appendString(b, []byte(name)), ":null"...)
	}
	s.buffer = append(b, '}')
	return s.buffer
}

// An origin is the commit of a change, or the LSN of a snapshot.
type origin struct {
	lsn  pglogrepl.LSN
	xid  uint32
	time time.Time
}

// appendRecord writes a record of Debezium's shape. An empty before or after is null.
func (s *shape) appendRecord(b []byte, op byte, before, after []byte, o origin) []byte {
	orNull := func(object []byte) []byte {
		if len(object) == 0 {
			return []byte("null")
		}
		return object
	}
	b = append(append(b, `{"op":"`...), op)
	b = append(append(b, `","before":`...), orNull(before)...)
	b = append(append(b, `,"after":`...), orNull(after)...)
	b = strconv.AppendUint(append(append(b, s.source...), `,"lsn":`...), uint64(o.lsn), 10)
	if op != 'r' {
		b = strconv.AppendUint(append(b, `,"txId":`...), uint64(o.xid), 10)
		b = strconv.AppendInt(append(b, `,"ts_ms":`...), o.time.UnixMilli(), 10)
	}
	return append(b, "}}"...)
}

func appendValue(b []byte, typ uint32, v value) []byte {
	text := v.text
	if v.null {
		return append(b, "null"...)
	}
	switch typ {
	case typeBool:
		return strconv.AppendBool(b, string(text) == "t")
	case typeInt2, typeInt4, typeInt8, typeOID:
		return append(b, text...)
	case typeFloat4, typeFloat8, typeNumber:
		if !bytes.ContainsAny(text, "NI") { // JSON has no NaN and no Infinity
			return append(b, text...)
		}
	case typeJSON, typeJSONB, typeMoney: // money is a number once a speller has made it one
		if utf8.Valid(text) && json.Valid(text) {
			return append(b, text...)
		}
	case typeTimestamp, typeTimestampTZ:
		// Infinity, years before Christ and years after 9999 stay as they are.
		if day, clock, _ := bytes.Cut(text, []byte(" ")); len(day) == len(time.DateOnly) && !bytes.HasSuffix(clock, []byte("BC")) {
			b = append(append(append(b, '"'), day...), 'T')
			return append(append(b, bytes.TrimSuffix(clock, []byte("+00"))...), `Z"`...)
		}
	}
	return appendString(b, text)
}

// plainText returns a value as a record has it, but a string without its quotes and escapes.
func plainText(typ uint32, v value) string {
	written := appendValue(nil, typ, v)
	var text string
	if written[0] != '"' || json.Unmarshal(written, &text) != nil {
		return string(written)
	}
	return text
}

// appendString writes a string of JSON. Bytes that are not UTF-8 become U+FFFD.
func appendString(b, text []byte) []byte {
	if !utf8.Valid(text) {
		text = bytes.ToValidUTF8(text, []byte(string(utf8.RuneError)))
	}
	b = append(b, '"')
	for _, c := range text {
		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c < ' ':
			b = append(b, '\\', 'u', '0', '0', '0'+c>>4, "0123456789abcdef"[c&15])
		default:
			b = append(b, c)
		}
	}
	return append(b, '"')
}
