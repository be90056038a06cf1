package transport

import (
	"slices"
	"testing"

	"google.golang.org/grpc/metadata"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestCausesInHeaders(t *testing.T) {
	for _, tt := range []struct {
		name    string
		headers []string
		req     *spexv1.TransitionRequest
		want    []string
	}{
		{"none", nil, &spexv1.TransitionRequest{}, nil},
		{"ids", []string{"spex-after", "b, a", "spex-after", ",c"}, &spexv1.TransitionRequest{}, []string{"a", "b", "c"}},
		{"baggage", []string{"baggage", "user=ann,spex=i=a&i=b&j=c&shop/i=d"}, &spexv1.TransitionRequest{}, []string{"a", "b"}},
		{"baggage of another namespace", []string{"baggage", "spex=i=a&shop/i=d"}, &spexv1.TransitionRequest{Namespace: "shop"}, []string{"d"}},
		{"ids before baggage", []string{"baggage", "spex=i=a", "spex-after", "b"}, &spexv1.TransitionRequest{}, []string{"b"}},
		{"the request before headers", []string{"spex-after", "b"}, &spexv1.TransitionRequest{After: []string{"a"}}, []string{"a"}},
		{"a number instead", []string{"baggage", "spex=i=a", "spex-after", "b"}, &spexv1.TransitionRequest{ExpectedSeq: 2}, nil},
		{"a repetition", []string{"baggage", "spex=i=a&i=own"}, &spexv1.TransitionRequest{RequestId: "own"}, []string{"a"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			backend := &fakeBackend{}
			h := startAPI(t, backend, APIOptions{})
			tt.req.Id, tt.req.Action = "i", "a"
			if _, err := h.instances.Transition(metadata.AppendToOutgoingContext(apiContext(t), tt.headers...), tt.req); err != nil {
				t.Fatal(err)
			}
			_, req := backend.saw()
			if got := req.([]*spexv1.TransitionRequest)[0].After; !slices.Equal(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
