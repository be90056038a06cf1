package requestjson

import (
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The result is JSON, and a request that needs no rewriting keeps its meaning.
func FuzzQuoteScalars(f *testing.F) {
	for _, seed := range []string{`{"data":{}}`, `{"data":{"a":null, "b":[1],"c":2}} `, `{"id":"\"data\":{\\","data" : {"a":"1" , "meta":"{"}}`, `7`, `{"id": -17, "action": "id"}`, `["data",{"meta":{"a":null}}]`} {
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
