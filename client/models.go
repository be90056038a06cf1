package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// partial returns a *PartialError for the shards that did not answer, and nil when all did.
func partial(failures []*spexv1.ShardFailure) error {
	if len(failures) == 0 {
		return nil
	}
	return &PartialError{Failures: failures}
}

// GetModel reads the model of a specification, its transitions sorted; specVersion 0 asks for
// the newest version. The model includes every step that was acknowledged before the call. When
// shards did not answer, GetModel returns what it could read, and a *PartialError.
func (c *Client) GetModel(ctx context.Context, spec string, specVersion uint64) (*spexv1.ModelInfo, []*typesv1.Transition, error) {
	resp, err := c.ReadModel(ctx, &spexv1.GetModelRequest{Spec: spec, SpecVersion: specVersion})
	if err != nil {
		return nil, nil, err
	}
	return resp.GetInfo(), resp.GetTransitions(), partial(resp.GetFailures())
}

// ReadModel reads a model as GetModel does, together with how often each of its transitions
// happened, and which parts of the specification were never seen. The failures of the response
// name the shards that did not answer. The client sets the namespace.
func (c *Client) ReadModel(ctx context.Context, req *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = c.opts.Namespace
	return fromMajority(ctx, c, call{name: "GetModel"}, func(ctx context.Context, ep *endpoint) (*spexv1.GetModelResponse, bool, error) {
		whole := &spexv1.GetModelResponse{}
		size := 0
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := spexv1.NewModelServiceClient(ep.conn).GetModel(ctx, req)
		if err != nil {
			return nil, false, err
		}
		return whole, true, download(stream, func(m *spexv1.GetModelResponse) error {
			if size += proto.Size(m); size > maxDownloadBytes {
				return errDownloadTooLarge
			}
			proto.Merge(whole, m)
			return nil
		})
	})
}

// ImportModel adds transitions to the model of the newest version of a specification. learning
// sets whether the model is learning afterwards. The response lists the imported transitions
// that the specification forbids; Import can refuse them.
func (c *Client) ImportModel(ctx context.Context, spec string, learning bool, transitions []*typesv1.Transition) (*spexv1.ImportModelResponse, error) {
	return c.Import(ctx, &spexv1.ImportModelRequest{Spec: spec, Learning: learning, Mode: spexv1.ImportMode_IMPORT_MODE_MERGE, Transitions: transitions})
}

// Import adds transitions to a model, or replaces the model by them. The request states what
// happens to the transitions that the specification forbids, and the response lists these
// transitions. The client sets the namespace.
func (c *Client) Import(ctx context.Context, req *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error) {
	cl := call{name: "ImportModel", write: true, unbounded: true}
	var resp *spexv1.ImportModelResponse
	err := c.do(ctx, cl, func(ctx context.Context, ep *endpoint) (bool, error) {
		stream, err := spexv1.NewModelServiceClient(ep.conn).ImportModel(ctx)
		if err != nil {
			return false, err
		}
		piece, rest := cut(req.GetTransitions())
		first := &spexv1.ImportModelRequest{
			Namespace: c.opts.Namespace, Spec: req.GetSpec(), Learning: req.GetLearning(), Mode: req.GetMode(), Forbidden: req.GetForbidden(), Transitions: piece,
		}
		resp, err = upload(stream, first, func() *spexv1.ImportModelRequest {
			if len(rest) == 0 {
				return nil
			}
			piece, rest = cut(rest)
			return &spexv1.ImportModelRequest{Transitions: piece}
		})
		return true, err
	})
	if err != nil {
		return nil, err
	}
	c.sawCatalog(resp.GetCatalogIndex())
	return resp, nil
}

// cut splits off as many transitions as fit into one message, at least one.
func cut(ts []*typesv1.Transition) (piece, rest []*typesv1.Transition) {
	size := 0
	for i, t := range ts {
		if size += proto.Size(t) + 4; size > pieceBytes && i > 0 {
			return ts[:i], ts[i:]
		}
	}
	return ts, nil
}

// SealModel ends the learning of a model. It returns when every shard uses the sealed model,
// which may take a while: give ctx a deadline. The sealed model does not have the transitions
// that the specification forbids; see Seal.
func (c *Client) SealModel(ctx context.Context, spec string) (*spexv1.SealModelResponse, error) {
	return c.Seal(ctx, &spexv1.SealModelRequest{Spec: spec})
}

// Seal is like SealModel, but the caller chooses what happens to transitions that the specification
// forbids: the seal leaves them out, fails because of them, or accepts them. The response lists
// these transitions. The client sets the namespace.
func (c *Client) Seal(ctx context.Context, req *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = c.opts.Namespace
	cl := call{name: "SealModel", write: true, unbounded: true}
	resp, err := unary(ctx, c, cl, req, func(ep *endpoint) rpc[spexv1.SealModelRequest, spexv1.SealModelResponse] {
		return spexv1.NewModelServiceClient(ep.conn).SealModel
	})
	if err != nil {
		return nil, err
	}
	c.sawCatalog(resp.GetCatalogIndex())
	return resp, nil
}
