package client

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Triager reads the list of deviations, and sets their states. A *Client is one, and so is the Manager of local.Open.
type Triager interface {
	// FindDeviations reads the deviations that a request selects; see Client.FindDeviations.
	FindDeviations(ctx context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error)
	// MarkDeviations sets the state of deviations; see Client.MarkDeviations.
	MarkDeviations(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error)
}

var _, _ Triager = (*Client)(nil), (*inProcess)(nil)

// MarkDeviations sets the state of deviations: of all that the request names, or of none. It is idempotent, and needs the role owner.
// The client sets the namespace. Below feature level 9, the error matches ErrFeatureLevel. A release or an assignment needs level 10.
func (c *Client) MarkDeviations(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = c.opts.Namespace
	if req.Release != "" || req.Assign { // a server of an earlier release would ignore these fields
		v, err := c.Version(ctx)
		if err != nil {
			return nil, err
		}
		if v.GetClusterFeatureLevel() < feature.Impact {
			return nil, fromDetail(feature.Refusal("an assignment, or the release of a fix, needs", feature.Impact, v.GetClusterFeatureLevel(), feature.UpgradeAll).Detail())
		}
	}
	resp, err := unary(ctx, c, call{name: "MarkDeviations"}, req, func(ep *endpoint) rpc[spexv1.MarkDeviationsRequest, spexv1.MarkDeviationsResponse] {
		return spexv1.NewTriageServiceClient(ep.conn).MarkDeviations
	})
	return resp, fromOlderServer(err, "set the state of a deviation")
}

// Namespaces lists the namespaces that have a specification which the caller may read. If the server runs a release without this call,
// the error matches ErrFeatureLevel.
func (c *Client) Namespaces(ctx context.Context) (*spexv1.ListNamespacesResponse, error) {
	resp, err := unary(ctx, c, call{name: "ListNamespaces"}, &spexv1.ListNamespacesRequest{}, func(ep *endpoint) rpc[spexv1.ListNamespacesRequest, spexv1.ListNamespacesResponse] {
		return spexv1.NewNamespaceServiceClient(ep.conn).ListNamespaces
	})
	return resp, fromOlderServer(err, "list namespaces")
}

// fromOlderServer replaces the error of a server that does not know a call. It returns any other as it is.
func fromOlderServer(err error, does string) error {
	if e := (*Error)(nil); errors.As(err, &e) && e.Code == codes.Unimplemented && !errors.Is(err, ErrNotGRPC) {
		return &Error{Reason: typesv1.Reason_REASON_FEATURE_LEVEL, Code: codes.Unimplemented, NotApplied: true, Message: "the server cannot " + does + ": it runs an older release"}
	}
	return err
}

func (m *inProcess) FindDeviations(ctx context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = m.opts.Namespace
	return callEngine(ctx, m, m.engine.ListDeviations, req)
}

func (m *inProcess) MarkDeviations(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error) {
	engine, ok := m.engine.(interface {
		MarkDeviations(context.Context, *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error)
	})
	if !ok {
		return nil, fmt.Errorf("client: the engine %T has no method MarkDeviations: %w", m.engine, errors.ErrUnsupported)
	}
	req = proto.CloneOf(req)
	req.Namespace = m.opts.Namespace
	return callEngine(ctx, m, engine.MarkDeviations, req)
}
