package cluster

import (
	"context"
	"slices"

	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// SetMemo keeps the memo of a source. The caller needs its role for the specifications of this memo, and of the one that it replaces.
func (n *Node) SetMemo(ctx context.Context, req *spexv1.SetMemoRequest) (*spexv1.SetMemoResponse, error) {
	kept, err := n.catalog.memos(ctx, req.GetNamespace(), req.GetSource())
	if err != nil {
		return nil, err
	}
	next := &statev1.SourceMemo{
		Namespace: req.GetNamespace(), Source: req.GetSource(), Specs: req.GetSpecs(),
		Key: req.GetMemo().GetKey(), Revision: req.GetMemo().GetRevision(), Content: req.GetMemo().GetContent(),
	}
	for _, m := range append(kept, next) {
		if name := deniedSpec(ctx, m); name != "" && m.Key == next.Key {
			return nil, refusal.Errorf(typesv1.Reason_REASON_PERMISSION_DENIED,
				"the memo of the source %q is about the specification %q, and needs the role writer for it", next.Source, name)
		}
	}
	res, err := n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_SetMemo{SetMemo: next}})
	if err != nil {
		return nil, err
	}
	return &spexv1.SetMemoResponse{Superseded: !res.Changed}, nil
}

// ListMemos returns the memos of a source that the caller may replace.
func (n *Node) ListMemos(ctx context.Context, req *spexv1.ListMemosRequest) (*spexv1.ListMemosResponse, error) {
	kept, err := n.catalog.memos(ctx, req.GetNamespace(), req.GetSource())
	if err != nil {
		return nil, err
	}
	resp := &spexv1.ListMemosResponse{}
	for _, m := range kept {
		if deniedSpec(ctx, m) == "" {
			resp.Memos = append(resp.Memos, &spexv1.Memo{Key: m.Key, Revision: m.Revision, Content: m.Content})
		}
	}
	return resp, nil
}

// memos reads those of a source linearizably.
func (c *catalogReplica) memos(ctx context.Context, namespace, source string) ([]*statev1.SourceMemo, error) {
	if err := c.refresh(ctx); err != nil {
		return nil, err
	}
	return c.machine.Memos(namespace, source), c.machine.CheckLoaded()
}

// deniedSpec returns a specification of a memo that the caller has no role for, or "".
func deniedSpec(ctx context.Context, m *statev1.SourceMemo) string {
	limits := callctx.LimitsFrom(ctx)
	if i := slices.IndexFunc(m.Specs, func(name string) bool { return !limits.Allow(m.Namespace, name) }); i >= 0 {
		return m.Specs[i]
	}
	return ""
}
