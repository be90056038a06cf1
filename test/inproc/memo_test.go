package inproc

import (
	"errors"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestAMemoIsForTheWritersOfItsSpecifications(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1})
		cl, ctx, node := c.Client(), testContext(t), c.Server(0).Node()
		memo := func(revision uint64, specs ...string) *spexv1.SetMemoRequest {
			return &spexv1.SetMemoRequest{Namespace: "default", Source: "shop", Specs: specs, Memo: &spexv1.Memo{Key: "db", Revision: revision}}
		}
		if _, err := cl.SetMemo(ctx, memo(2, "order")); !errors.Is(err, client.ErrSpecificationNotFound) {
			t.Errorf("without a specification: %v", err)
		}
		apply(t, cl, pingPong("order"))
		for i, revision := range []uint64{2, 1} {
			if resp, err := cl.SetMemo(ctx, memo(revision, "order", "payment")); err != nil || resp.GetSuperseded() != (i == 1) {
				t.Errorf("revision %d: %v, %v", revision, resp, err)
			}
		}
		limited := callctx.WithLimits(ctx, callctx.Limits{"default": {"order"}})
		_, err := node.SetMemo(limited, memo(3, "order"))
		if refusal, ok := errors.AsType[*refusal.Error](err); !ok || refusal.Reason != typesv1.Reason_REASON_PERMISSION_DENIED {
			t.Errorf("the writer of one specification replaces it: %v", err)
		}
		if resp, err := node.ListMemos(limited, &spexv1.ListMemosRequest{Namespace: "default", Source: "shop"}); err != nil || len(resp.GetMemos()) > 0 {
			t.Errorf("the writer of one specification reads %v, %v", resp, err)
		}
		foreign := &spexv1.SourceRecords{Counts: []*spexv1.RecordCount{{Spec: "invoice", Reason: "rival_column", Count: 1}}}
		_, err = node.SetWatermark(limited, &spexv1.SetWatermarkRequest{Namespace: "default", Source: "shop", Records: foreign})
		if refusal, ok := errors.AsType[*refusal.Error](err); !ok || refusal.Reason != typesv1.Reason_REASON_PERMISSION_DENIED {
			t.Errorf("the writer of one specification counts records of another: %v", err)
		}
		for _, specs := range [][]string{{"order"}, nil} {
			if _, err := cl.SetWatermark(ctx, &spexv1.SetWatermarkRequest{Source: "shop", Specs: specs}); err != nil {
				t.Fatal(err)
			}
		}
		if memos, err := cl.ListMemos(ctx, "shop"); err != nil || len(memos) != 1 || memos[0].GetRevision() != 2 {
			t.Errorf("after the source has ended: %v, %v", memos, err)
		}
	})
}
