package jsonrecords

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	// fluentBitPrefix is that of Fluent Bit's output file: tag: [time, {...}].
	fluentBitPrefix = regexp.MustCompile(`^(\S+): \[([1-9]\d*(?:\.\d+)?), \{`)
	// fluentdPrefix is that of Fluentd's outputs file and s3, with tabs, or of its output stdout.
	fluentdPrefix = regexp.MustCompile(`^(\d{4}-\d\d-\d\d[T ][\d:.]+(?:Z| ?[+-][\d:]+)?|\d{10}(?:\.\d+)?)(?:\t(\S+)\t| (\S+): )\{`)
	// lokiPrefix is that of logcli: the time, and the labels in which the streams differ.
	lokiPrefix = regexp.MustCompile(`^` + timeText + ` \{(?:\w+="(?:[^"\\]|\\.)*"(?:, )?)*\} +\{`)
)

// shippedLine recognises an object behind the prefix of Fluent Bit, Fluentd or Loki.
func shippedLine(line string) (w wrapped, ok bool) {
	behind := func(prefix string) string { return line[len(prefix)-len("{"):] }
	if found := fluentBitPrefix.FindStringSubmatch(line); found != nil {
		text := strings.TrimSuffix(strings.TrimRight(behind(found[0]), space), "]")
		return wrapped{text: text, fields: Value("{}").With("tag", quoted(found[1])).With("time", Value(found[2]))}, true
	}
	if found := fluentdPrefix.FindStringSubmatch(line); found != nil {
		return wrapped{text: behind(found[0]), fields: Value("{}").With("tag", quoted(found[2]+found[3])).With("time", quoted(found[1]))}, true
	}
	if found := lokiPrefix.FindStringSubmatch(line); found != nil {
		return wrapped{text: behind(found[0]), fields: Value("{}").With("time", quoted(found[1]))}, true
	}
	return w, false
}

// HintPrefix is the advice for a line for which HasUnknownPrefix is true.
const HintPrefix = `the line has an unknown prefix before its JSON: if the JSON has the event and its time, sed 's/^[^{]*//' removes the prefix`

// HasUnknownPrefix reports whether a line that is no record ends in one, as a line of syslog does.
func HasUnknownPrefix(line string) bool {
	at := strings.IndexByte(line, '{')
	return at > 0 && beginsObject(line[at:]) && isRecord(line[at:])
}

// lineFields are the fields in which shippers and log services keep the line of a program.
var lineFields = []Path{
	PathOf("message"),                        // Vector, Logstash, Filebeat, Fluentd, CloudWatch
	PathOf("log"),                            // Fluent Bit
	PathOf("line"),                           // Loki
	PathOf("MESSAGE"),                        // journald
	PathOf("textPayload"),                    // Google Cloud Logging
	PathOf("_raw"), PathOf("result", "_raw"), // Splunk
	PathOf("_source", "message"), PathOf("_source", "log"), // Elasticsearch
}

// LineField returns the field in which a shipper has kept an object as text.
func (v Value) LineField() (_ Path, ok bool) {
	if strings.IndexByte(string(v), '\\') < 0 { // the quotes of such an object are escaped
		return Path{}, false
	}
	for _, path := range lineFields {
		if v.Get(path).HoldsObject() {
			return path, true
		}
	}
	return Path{}, false
}

// Writer returns what the wrapper of a shipped line says about the replica that wrote the line. Equal lines of two replicas are two
// events, such as a double payment, while a shipper that sends a line again names the same replica.
func (v Value) Writer() string {
	writer, nested := v.writerFields()
	inner, _ := nested.writerFields()
	return writer + inner
}

// writerFields joins the fields that name a replica. nested is the object in which Elasticsearch or Splunk keep a record.
func (v Value) writerFields() (writer string, nested Value) {
	for key, value := range v.All() {
		switch key {
		case "host", "hostname", "_HOSTNAME", "pod", "kubernetes", "container", "container_id", "container_name", "attrs", "tag", "labels",
			"resource", "logStreamName":
			writer += string(value)
		case "_source", "result":
			nested = value
		}
	}
	return writer, nested
}

// BehindPrefix returns the object that a string has behind an unknown prefix, such as a level. It is absent if there is none.
func (v Value) BehindPrefix() Value {
	text := v.programLine()
	if !HasUnknownPrefix(text) {
		return ""
	}
	record, _ := Parse(text[strings.IndexByte(text, '{'):]) // it is a record
	return record
}

// HoldsObject reports whether v is a string with the text of an object, which may be cut off.
func (v Value) HoldsObject() bool { return beginsObject(v.programLine()) }

// programLine returns the text of a string. A shipper that reads the files of containers leaves their wrappers in it, which are taken off.
func (v Value) programLine() string {
	if v.Kind() != String {
		return ""
	}
	text := v.Text()
	if w, ok := criLine(text); ok {
		return w.text
	}
	if strings.HasPrefix(text, `{"log":`) {
		record, _ := Parse(text) // what is not JSON is no record of Docker
		if w, ok := dockerLine(record); ok {
			return w.text
		}
	}
	return text
}

// Unpacked returns the object that a record has as text in a field, and the record with the fields of that object added. Both must be
// Resolved, which lets the added fields win. If the field has something else, inner is absent and whole is v.
func (v Value) Unpacked(field Path) (whole, inner Value, err error) {
	text := v.Get(field).programLine()
	if !beginsObject(text) {
		return v, "", nil
	}
	inner, err = Parse(text)
	if err != nil {
		return v, "", fmt.Errorf("in the field %q, %w", field, err)
	}
	return merged(v, inner), inner, nil
}
