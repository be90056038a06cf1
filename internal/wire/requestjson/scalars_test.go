package requestjson

import (
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestEmptyListsAndNumericRequestIDs(t *testing.T) {
	for text, means := range map[string]string{
		`{"data": [], "meta": [ ], "id": "a"}`:  `{"id": "a"}`,
		`{"request_id": 12345678901234567890}`:  `{"request_id": "12345678901234567890"}`,
		`{"requestId" : -7}`:                    `{"request_id": "-7"}`,
		`{"after": [7, "b", 8], "version": 2}`:  `{"after": ["7", "b", "8"], "version": 2}`,
		`{"meta": [], "data": {"after": "[]"}}`: `{"data": {"after": "[]"}}`,
		`{"data": [5]}`:                         "",
		`{"data": {"meta": []}}`:                "",
		`{"request_id": true, "data": []}`:      "",
		`{"after": [7], "action": 8}`:           "",
	} {
		var got, want spexv1.TransitionRequest
		err := Unmarshal([]byte(text), &got)
		valid := protojson.Unmarshal([]byte(means), &want) == nil
		if (err == nil) != valid || valid && !proto.Equal(&got, &want) {
			t.Errorf("%s gives %v and %v, want %q", text, &got, err, means)
		}
	}
}

// The result is JSON, and a request that needs no rewriting keeps its meaning.
func FuzzQuoteScalars(f *testing.F) {
	for _, seed := range []string{`{"data":{}}`, `{"data":{"a":null, "b":[1],"c":2}} `, `{"id":"\"data\":{\\","data" : {"a":"1" , "meta":"{"}}`, `7`, `{"data":[ ],"after":[1,"2"],"request_id":3}`, `{"id": -17, "action": "id"}`, `["data",{"meta":{"a":null}}]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		if !json.Valid(in) {
			return
		}
		var before, after spexv1.TransitionRequest
		out := quoteScalars(in)
		if !json.Valid(out) || protojson.Unmarshal(in, &before) == nil && (protojson.Unmarshal(out, &after) != nil || !proto.Equal(&before, &after)) {
			t.Errorf("%s became %s", in, out)
		}
	})
}
