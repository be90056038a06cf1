package machine

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/testkit/filled"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A field that is missing here is not lost, but sends every step of spex ingest the slow way.
func TestEveryFieldOfAReadingIsDecodedByHand(t *testing.T) {
	want, got := filled.All(&typesv1.Reading{}), &typesv1.Reading{}
	raw, err := proto.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	if !decodeReading(raw, got, new(names)) || !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
