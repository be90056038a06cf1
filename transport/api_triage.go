package transport

import (
	"context"
	"slices"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// triageServer serves TriageService and NamespaceService.
type triageServer struct {
	spexv1.UnimplementedTriageServiceServer
	spexv1.UnimplementedNamespaceServiceServer
	backend Backend
}

// MarkDeviations sets the state of deviations.
func (s *triageServer) MarkDeviations(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error) {
	if err := api.CheckMark(req); err != nil {
		return nil, err
	}
	return s.backend.MarkDeviations(ctx, req)
}

// ListNamespaces returns the namespaces that have a specification which the caller may read.
func (s *triageServer) ListNamespaces(ctx context.Context, req *spexv1.ListNamespacesRequest) (*spexv1.ListNamespacesResponse, error) {
	resp, err := s.backend.ListNamespaces(ctx, req)
	if err != nil {
		return nil, err
	}
	caller := guard.From(ctx)
	resp.Namespaces = slices.DeleteFunc(resp.Namespaces, func(n *spexv1.NamespaceInfo) bool {
		n.Specs = slices.DeleteFunc(n.Specs, func(spec string) bool { return !caller.MayRead(n.GetName(), spec) })
		return len(n.Specs) == 0
	})
	resp.WithoutSpecs = slices.DeleteFunc(resp.WithoutSpecs, func(name string) bool { return !caller.MayRead(name, "") })
	return resp, nil
}
