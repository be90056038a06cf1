package client

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// pieceBytes is the maximum payload of one message of an upload. It is below 64 KiB, the limit
	// of a command.
	pieceBytes = 48 << 10
	// maxDownloadBytes bounds the download of one specification or model.
	maxDownloadBytes = 64 << 20
)

// errDownloadTooLarge ends a download from a server that never stops sending.
var errDownloadTooLarge = fmt.Errorf("client: the answer is larger than %d bytes", maxDownloadBytes)

// ApplySpecification stores a specification in the cluster, as a new version if it has changed, and running instances move to it. If old
// replicas may take a step that it removes, a rollout opens, which ends by itself. A file that a later one has replaced moves nothing
// back. The Notes of the result say what was left undone.
//
// With a learned model, instances keep their version, an earlier version becomes the current one again, and the client begins instances
// in the version that it applied last.
//
// When no server answers, ApplySpecification returns an error. The client then tries again before it begins the next instance of the
// specification. It does the same, with ErrWrongCluster, while the steps in Async.Dir belong to another cluster.
func (c *Client) ApplySpecification(ctx context.Context, spec *typesv1.Specification) (*spexv1.ApplySpecificationResponse, error) {
	return c.ApplyWith(ctx, spec, nil)
}

// ApplyWith is ApplySpecification with options, which may be nil. They do not hold for the later attempts after an error.
func (c *Client) ApplyWith(ctx context.Context, spec *typesv1.Specification, options *spexv1.ApplyOptions) (*spexv1.ApplySpecificationResponse, error) {
	if proto.Size(spec) == 0 {
		return nil, &Error{Code: codes.InvalidArgument, Reason: typesv1.Reason_REASON_INVALID_ARGUMENT, NotApplied: true, Message: "specification is missing"}
	}
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(spec)
	if err != nil {
		return nil, fmt.Errorf("client: encode specification: %w", err)
	}
	cl := call{name: "ApplySpecification", write: true, unbounded: true}
	var resp *spexv1.ApplySpecificationResponse
	err = c.do(ctx, cl, func(ctx context.Context, ep *endpoint) (bool, error) {
		if c.opts.Async.Dir != "" || isAsync(ctx) { // a cluster with a specification takes no restore
			if err := c.home.check(ctx, ep, true); err != nil {
				return false, err
			}
		}
		stream, err := spexv1.NewSpecificationServiceClient(ep.conn).ApplySpecification(ctx)
		if err != nil {
			return false, err
		}
		first := &spexv1.ApplySpecificationRequest{Namespace: c.opts.Namespace, Options: options, Data: data[:min(len(data), pieceBytes)]}
		rest := data[len(first.Data):]
		resp, err = upload(stream, first, func() *spexv1.ApplySpecificationRequest {
			if len(rest) == 0 {
				return nil
			}
			piece := rest[:min(len(rest), pieceBytes)]
			rest = rest[len(piece):]
			return &spexv1.ApplySpecificationRequest{Data: piece}
		})
		return true, err
	})
	c.versions.noteApplied(spec, resp, err)
	if err != nil {
		return nil, err
	}
	c.sawCatalog(resp.GetCatalogIndex())
	return resp, nil
}

// upload sends a message, the parameter first, and then the messages that next returns, until next
// returns nil. It returns the server's answer.
func upload[Req, Resp any](stream grpc.ClientStreamingClient[Req, Resp], first *Req, next func() *Req) (*Resp, error) {
	for msg := first; msg != nil; msg = next() {
		if err := stream.Send(msg); err != nil {
			if errors.Is(err, io.EOF) {
				// The server answered early, and the answer has the reason.
				break
			}
			return nil, err
		}
	}
	return stream.CloseAndRecv()
}

// download passes every message of an answer to add.
func download[Resp any](stream grpc.ServerStreamingClient[Resp], add func(*Resp) error) error {
	for {
		msg, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := add(msg); err != nil {
			return err
		}
	}
}

// GetSpecification reads a specification and its version; version 0 asks for the newest.
func (c *Client) GetSpecification(ctx context.Context, name string, version uint64) (*typesv1.Specification, uint64, error) {
	req := &spexv1.GetSpecificationRequest{Namespace: c.opts.Namespace, Name: name, Version: version}
	var data []byte
	var got uint64
	err := c.do(ctx, call{name: "GetSpecification"}, func(ctx context.Context, ep *endpoint) (bool, error) {
		data, got = nil, 0
		// The cancel ends the stream if the download stops before the last message.
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := spexv1.NewSpecificationServiceClient(ep.conn).GetSpecification(ctx, req)
		if err != nil {
			return false, err
		}
		return true, download(stream, func(m *spexv1.GetSpecificationResponse) error {
			if m.GetVersion() != 0 {
				got = m.GetVersion()
			}
			if len(data)+len(m.GetData()) > maxDownloadBytes {
				return errDownloadTooLarge
			}
			data = append(data, m.GetData()...)
			return nil
		})
	})
	if err != nil {
		return nil, 0, err
	}
	spec := &typesv1.Specification{}
	if err := proto.Unmarshal(data, spec); err != nil {
		return nil, 0, fmt.Errorf("client: decode specification %q: %w", name, err)
	}
	return spec, got, nil
}

// ListSpecifications lists the newest version of every specification, with its model.
func (c *Client) ListSpecifications(ctx context.Context) (*spexv1.ListSpecificationsResponse, error) {
	req := &spexv1.ListSpecificationsRequest{Namespace: c.opts.Namespace}
	return unary(ctx, c, call{name: "ListSpecifications"}, req, func(ep *endpoint) rpc[spexv1.ListSpecificationsRequest, spexv1.ListSpecificationsResponse] {
		return spexv1.NewSpecificationServiceClient(ep.conn).ListSpecifications
	})
}

// DeleteSpecification deletes a specification with all its versions. If the outcome of one attempt
// is unknown and the next attempt returns SPECIFICATION_NOT_FOUND, the specification is deleted:
// DeleteSpecification returns an empty response and no error.
func (c *Client) DeleteSpecification(ctx context.Context, name string) (*spexv1.DeleteSpecificationResponse, error) {
	req := &spexv1.DeleteSpecificationRequest{Namespace: c.opts.Namespace, Name: name}
	cl := call{name: "DeleteSpecification", write: true}
	resp, err := unary(ctx, c, cl, req, func(ep *endpoint) rpc[spexv1.DeleteSpecificationRequest, spexv1.DeleteSpecificationResponse] {
		return spexv1.NewSpecificationServiceClient(ep.conn).DeleteSpecification
	})
	var e *Error
	if errors.As(err, &e) && e.Reason == typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND && e.Attempts > 1 && !e.NotApplied {
		resp, err = &spexv1.DeleteSpecificationResponse{}, nil
	}
	if err != nil {
		return nil, err
	}
	c.versions.noteDeleted(name)
	c.sawCatalog(resp.GetCatalogIndex())
	return resp, nil
}

// ListModels lists the implementation models.
func (c *Client) ListModels(ctx context.Context) (*spexv1.ListModelsResponse, error) {
	req := &spexv1.ListModelsRequest{Namespace: c.opts.Namespace}
	return unary(ctx, c, call{name: "ListModels"}, req, func(ep *endpoint) rpc[spexv1.ListModelsRequest, spexv1.ListModelsResponse] {
		return spexv1.NewModelServiceClient(ep.conn).ListModels
	})
}

// LearnModel starts the learning of a model again.
func (c *Client) LearnModel(ctx context.Context, spec string) (*spexv1.LearnModelResponse, error) {
	req := &spexv1.LearnModelRequest{Namespace: c.opts.Namespace, Spec: spec}
	cl := call{name: "LearnModel", write: true, unbounded: true}
	resp, err := unary(ctx, c, cl, req, func(ep *endpoint) rpc[spexv1.LearnModelRequest, spexv1.LearnModelResponse] {
		return spexv1.NewModelServiceClient(ep.conn).LearnModel
	})
	if err != nil {
		return nil, err
	}
	c.sawCatalog(resp.GetCatalogIndex())
	return resp, nil
}

// Deviations reads the distinct deviating transitions of a specification, or of all
// specifications when spec is empty. It reads at most limit transitions; 0 means the server's
// default of 1,000. The failures of the response name the shards that did not answer.
func (c *Client) Deviations(ctx context.Context, spec string, limit int) (*spexv1.ListDeviationsResponse, error) {
	req := &spexv1.ListDeviationsRequest{
		Namespace: c.opts.Namespace, Spec: spec,
		Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Limit: uint32(max(0, limit)),
	}
	return unary(ctx, c, call{name: "ListDeviations"}, req, func(ep *endpoint) rpc[spexv1.ListDeviationsRequest, spexv1.ListDeviationsResponse] {
		return spexv1.NewModelServiceClient(ep.conn).ListDeviations
	})
}
