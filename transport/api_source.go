package transport

import (
	"context"

	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// sourceServer serves SourceService.
type sourceServer struct {
	spexv1.UnimplementedSourceServiceServer
	backend Backend
}

// SetWatermark says how far a source has read.
func (s *sourceServer) SetWatermark(ctx context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
	if err := api.CheckWatermark(req); err != nil {
		return nil, err
	}
	return s.backend.SetWatermark(ctx, req)
}

// SetMemo keeps the memo of a source.
func (s *sourceServer) SetMemo(ctx context.Context, req *spexv1.SetMemoRequest) (*spexv1.SetMemoResponse, error) {
	if err := api.CheckSetMemo(req); err != nil {
		return nil, err
	}
	return s.backend.SetMemo(ctx, req)
}

// ListMemos returns the memos of a source.
func (s *sourceServer) ListMemos(ctx context.Context, req *spexv1.ListMemosRequest) (*spexv1.ListMemosResponse, error) {
	if err := api.CheckListMemos(req); err != nil {
		return nil, err
	}
	return s.backend.ListMemos(ctx, req)
}

// outboxServer serves OutboxService.
type outboxServer struct {
	spexv1.UnimplementedOutboxServiceServer
	backend Backend
}

// MarkLostCommits marks the instances whose steps a database has lost.
func (s *outboxServer) MarkLostCommits(ctx context.Context, req *spexv1.MarkLostCommitsRequest) (*spexv1.MarkLostCommitsResponse, error) {
	if err := api.CheckMarkLostCommits(req); err != nil {
		return nil, err
	}
	return s.backend.MarkLostCommits(ctx, req)
}
