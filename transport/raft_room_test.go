package transport

import (
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestAFollowerTakesNoBacklogThatWouldFillItsDisk(t *testing.T) {
	var spare atomic.Uint64
	spare.Store(5 << 20)
	a, b, na, nb := twoNodes(t, func(cfg *NetConfig) { cfg.Spare = spare.Load })
	send := func(from *RaftTransport, size int) <-chan error {
		done := make(chan error, 1)
		go func() {
			done <- from.AppendEntries("n2", "n2", entriesOf("n1", 4, size/4), &raft.AppendEntriesResponse{})
		}()
		return done
	}
	store := func(rpc raft.RPC, sent <-chan error) {
		t.Helper()
		rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
		if err := <-sent; err != nil {
			t.Fatal(err)
		}
	}
	refused := func(what string, sent <-chan error) {
		t.Helper()
		if err := <-sent; refusal.ReasonOf(err) != typesv1.Reason_REASON_DISK_SPACE {
			t.Fatalf("%s: %v", what, err)
		}
	}
	refused("more than fits", send(a, 2<<20))

	first := send(a, 1<<20)
	held := take(t, b)
	refused("what fits only without the message under way", send(a, 1<<20))
	store(held, first)
	next := send(a, 1<<20)
	store(take(t, b), next)

	spare.Store(0)
	small := send(a, smallAppend)
	store(take(t, b), small)
	catalog := nb.Raft(0)
	large := send(na.Raft(0), 2<<20)
	store(take(t, catalog), large)
}
