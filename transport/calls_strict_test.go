package transport

import (
	"testing"

	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Without the header, clients would send each step with data as a call of its own.
func TestCallsSaysThatItIgnoresNoField(t *testing.T) {
	calls, err := startAPI(t, &fakeBackend{}, APIOptions{}).instances.Calls(apiContext(t))
	if err == nil {
		err = calls.Send(&spexv1.CallsRequest{Calls: []*spexv1.Call{{Tag: 1, Request: &spexv1.Call_Delete{Delete: &spexv1.DeleteInstanceRequest{Id: "x"}}}}})
	}
	if err != nil {
		t.Fatal(err)
	}
	if header, err := calls.Header(); len(header.Get(protocol.StrictHeader)) == 0 {
		t.Errorf("header %v, %v", header, err)
	}
}
