package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func (n *fakeNode) ReadState(_ *spexv1.ReadStateRequest, s grpc.ServerStreamingServer[spexv1.ReadStateResponse]) error {
	return n.handle("", func() { _ = s.Send(&spexv1.ReadStateResponse{Data: []byte("state")}) })
}

// Attempts without data do not make the caller begin again, and the error names what a node has said.
func TestReadStateWithNodesDown(t *testing.T) {
	for refusals, want := range map[int]error{6: nil, 1000: ErrNoLeader} {
		synctest.Test(t, func(t *testing.T) {
			net := newNet("a:1")
			defer net.stop()
			net.node("a:1").script = slices.Repeat([]fault{reason(typesv1.Reason_REASON_NO_LEADER)}, refusals)
			c := net.client(t, nil, "down:1", "a:1", "too:1")
			defer c.Close()
			var got bytes.Buffer
			err := c.ReadState(t.Context(), 0, func() (io.Writer, error) { return &got, got.WriteByte('|') })
			if !errors.Is(err, want) || err == nil && got.String() != "|state" || err != nil && !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("after %d refusals: %q, %v", refusals, &got, err)
			}
		})
	}
}
