package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/iotest"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
)

// relayedNodes returns a sender n1 that cannot connect to the receiver n2, and calls it through the relay n3.
func relayedNodes(t *testing.T, h PeerHandler) (sender, receiver, relay *meshNode) {
	m := newPeerMesh(t)
	sender = m.start("n1", "a:1", nil, func(cfg *NetConfig) {
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address == "b:1" {
				return nil, errors.New("blocked")
			}
			return m.dial(ctx, address)
		}
	})
	receiver, relay = m.start("n2", "b:1", h, nil), m.start("n3", "c:1", nil, nil)
	sender.SetRelays(map[string]string{"n2": "n3", "stranger": "n3"})
	return sender, receiver, relay
}

func TestARelayPassesCallsOn(t *testing.T) {
	sender, receiver, relay := relayedNodes(t, &fakeHandler{
		confirm: func(_ context.Context, req *peerv1.ConfirmRequest) (*peerv1.ConfirmResponse, error) {
			if req.GetTerm() == 0 {
				return nil, refusal.Errorf(typesv1.Reason_REASON_NOT_LEADER, "refused")
			}
			return &peerv1.ConfirmResponse{Confirmed: req.GetTarget().GetFrom() == "n1", Term: req.GetTerm()}, nil
		},
		forward: func(_ context.Context, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
			return nil, refusal.Errorf(typesv1.Reason_REASON_NOT_LEADER, "%s", req.GetPrincipal())
		},
	})
	peers, ctx := sender.Peers(), t.Context()
	relay.SetRelays(map[string]string{"n2": "n1"}) // a relay that used its own relay would make a loop

	resp, err := peers.Confirm(ctx, "n2", &peerv1.ConfirmRequest{Term: 7})
	if err != nil || !resp.GetConfirmed() || resp.GetTerm() != 7 {
		t.Errorf("a unary call: %v, %v", resp, err)
	}
	_, err = peers.Confirm(ctx, "n2", &peerv1.ConfirmRequest{})
	if e := wantReason(t, err, typesv1.Reason_REASON_NOT_LEADER); e.Message != "refused" || !e.NotApplied {
		t.Errorf("the receiver's error has changed: %+v", e)
	}
	_, err = peers.Forward(ctx, "n2", &peerv1.ForwardRequest{Principal: "alice"})
	if e := wantReason(t, err, typesv1.Reason_REASON_NOT_LEADER); e.Message != "alice" {
		t.Errorf("a call on a link: %+v", e)
	}
	_, err = peers.Confirm(ctx, "stranger", &peerv1.ConfirmRequest{Term: 7})
	wantReason(t, err, typesv1.Reason_REASON_UNAVAILABLE)
	_, err = sender.Probe(ctx, "n2")
	wantReason(t, err, typesv1.Reason_REASON_UNAVAILABLE)

	sender.SetRelays(nil)
	_, err = peers.Confirm(ctx, "n2", &peerv1.ConfirmRequest{Term: 7})
	wantReason(t, err, typesv1.Reason_REASON_UNAVAILABLE)

	sender.SetRelays(map[string]string{"n2": "n3"})
	receiver.stop("b:1")
	_, err = peers.Confirm(ctx, "n2", &peerv1.ConfirmRequest{Term: 7})
	wantReason(t, err, typesv1.Reason_REASON_UNAVAILABLE)
}

// A snapshot of unknown size ends with its stream, so a relay must not end a broken stream in the regular way.
func TestARelayPassesOnlyWholeSnapshots(t *testing.T) {
	sender, receiver, _ := relayedNodes(t, nil)
	a, b := sender.Raft(1), receiver.Raft(1)
	data := bytes.Repeat([]byte("snapshot"), MaxSnapshotChunkBytes/3)
	for _, breaks := range []bool{false, true} {
		begun, sent := make(chan struct{}), make(chan error, 1)
		source := io.Reader(bytes.NewReader(data))
		if breaks {
			source = io.MultiReader(source, readAfter{begun, iotest.ErrReader(errors.New("the disk fails"))})
		}
		go func() {
			sent <- a.InstallSnapshot("n2", "n2", &raft.InstallSnapshotRequest{Size: shard.UnknownSize}, &raft.InstallSnapshotResponse{}, source)
		}()
		call := <-b.Consumer()
		close(begun)
		got, err := io.ReadAll(call.Reader)
		call.Respond(&raft.InstallSnapshotResponse{Success: err == nil}, err)
		if sendErr := <-sent; (err != nil) != breaks || (sendErr != nil) != breaks {
			t.Errorf("the source breaks: %t; the receiver got %v, and the sender %v", breaks, err, sendErr)
		}
		if !breaks && !bytes.Equal(got, data) {
			t.Errorf("%d of %d bytes arrived", len(got), len(data))
		}
	}
}

// readAfter reads when a channel is closed.
type readAfter struct {
	open <-chan struct{}
	io.Reader
}

func (r readAfter) Read(p []byte) (int, error) {
	<-r.open
	return r.Reader.Read(p)
}
