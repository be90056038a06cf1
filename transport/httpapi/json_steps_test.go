package httpapi

import (
	"bytes"
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/testkit/filled"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func batchOf(r *spexv1.StepResponse) *spexv1.TransitionBatchResponse {
	return &spexv1.TransitionBatchResponse{Results: []*spexv1.TransitionResult{
		{RequestId: "a", Outcome: &spexv1.TransitionResult_Response{Response: r}}, {RequestId: "b"},
	}}
}

func TestUsualStepsNeedNoProtojson(t *testing.T) {
	r := &spexv1.StepResponse{Id: "order-1", Seq: 2, Shard: 3, Verdict: typesv1.Verdict_VERDICT_OK}
	for _, m := range []proto.Message{r, batchOf(r)} {
		if usualStepJSON(m) == nil {
			t.Errorf("%v is left to protojson", m)
		}
	}
}

// The seeds set each field by itself.
func FuzzStepJSON(f *testing.F) {
	fields := new(spexv1.StepResponse).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		for _, text := range []string{"<paid>", `"`, `\`, "\n", "größe"} {
			r := &spexv1.StepResponse{}
			filled.Field(r, fields.Get(i), text)
			raw, _ := proto.Marshal(r)
			f.Add(raw)
		}
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		r := &spexv1.StepResponse{}
		if proto.Unmarshal(raw, r) != nil {
			return
		}
		for _, m := range []proto.Message{r, batchOf(r)} {
			got := usualStepJSON(m)
			if got == nil {
				continue
			}
			var want bytes.Buffer
			text, err := jsonOut.Marshal(m)
			if err != nil || json.Compact(&want, text) != nil || !bytes.Equal(got, want.Bytes()) {
				t.Errorf("got %s\nprotojson writes %s (%v)", got, text, err)
			}
		}
	})
}
