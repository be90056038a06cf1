package kafka

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
)

// openCloudEvent returns an event of either mode as the JSON of the structured mode.
func openCloudEvent(r *kgo.Record, _ *trail) (source.Record, error) {
	var (
		attributes  object
		contentType string
		binary      bool
	)
	for name, value := range lastHeaders(r) {
		name = strings.ToLower(name)
		if attribute, ok := strings.CutPrefix(name, "ce_"); ok && attribute != "datacontenttype" && attribute != "data" {
			attributes.text(attribute, string(value))
			binary = binary || attribute == "specversion"
		} else if name == "content-type" || name == "ce_datacontenttype" && contentType == "" {
			contentType = string(value)
		}
	}
	var text string
	var err error
	switch {
	case binary && !strings.HasPrefix(strings.ToLower(contentType), "application/cloudevents"):
		if contentType != "" {
			attributes.text("datacontenttype", contentType)
		}
		err = addData(&attributes, contentType, r.Value)
		text = attributes.String()
	case len(r.Value) == 0:
		return source.Record{}, nil
	default:
		text, err = structuredEvent(r.Value)
	}
	if err != nil {
		return source.Record{}, err
	}
	return cloudEvent(text)
}

// structuredEvent returns the JSON of an event. JSON that a producer has written as data_base64
// becomes data.
func structuredEvent(value []byte) (string, error) {
	text, err := jsonObject(value)
	if err != nil {
		return "", err
	}
	event := gjson.Parse(text)
	encoded, contentType := event.Get("data_base64"), event.Get("datacontenttype").Str
	if encoded.Type != gjson.String || !isJSON(contentType) {
		return text, nil
	}
	data, err := base64.StdEncoding.DecodeString(encoded.Str)
	if err != nil {
		return "", fmt.Errorf("data_base64 of the event: %w", err)
	}
	o := without(event, "data_base64", "data")
	err = addData(o, contentType, data)
	return o.String(), err
}

func isJSON(contentType string) bool {
	media, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	media = strings.TrimSpace(media)
	return strings.HasSuffix(media, "/json") || strings.HasSuffix(media, "+json")
}

func addData(event *object, contentType string, data []byte) error {
	text := utf8.Valid(data)
	switch {
	case len(data) == 0:
	case (contentType == "" || isJSON(contentType)) && text && json.Valid(data):
		event.raw("data", string(data))
	case isJSON(contentType):
		return errors.New("the data of the event is not JSON, although its content type says so")
	case text:
		event.text("data", string(data))
	default:
		event.text("data_base64", base64.StdEncoding.EncodeToString(data))
	}
	return nil
}

// cloudEvent checks the attributes of an event.
func cloudEvent(text string) (source.Record, error) {
	event := gjson.Parse(text)
	for _, name := range []string{"specversion", "id", "source", "type"} {
		if event.Get(name).Str == "" {
			return source.Record{}, fmt.Errorf("the record is no CloudEvent: it has no text for %s in its value, or in the header ce_%[1]s", name)
		}
	}
	// The source is a URI, so it has no blank.
	record := source.Record{JSON: text, EventID: event.Get("source").Str + " " + event.Get("id").Str}
	if at := event.Get("time"); at.Type != gjson.Null {
		var err error
		if record.Time, err = time.Parse(time.RFC3339Nano, strings.ToUpper(at.Str)); err != nil {
			return source.Record{}, errors.New("the time of the event is not written as in RFC 3339, such as 2026-01-02T15:04:05Z")
		}
	}
	return record, nil
}
