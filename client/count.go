package client

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// CountFilter says which instances Count counts.
type CountFilter struct {
	// Spec is the name of a specification; empty means all.
	Spec string
	// Limit is the maximum number of states in the response, up to 10,000; 0 means 1,000.
	Limit uint32
	// Stale lets any replica of each shard answer.
	Stale bool
}

// Count returns how many instances are in each state, the fullest state first. The shards keep these numbers, so it
// takes no longer with more instances.
//
// When shards did not respond, it returns the numbers of the others and a *PartialError. If the server runs a release
// without counts, the error matches ErrFeatureLevel.
func (c *Client) Count(ctx context.Context, filter CountFilter) (*spexv1.CountInstancesResponse, error) {
	req := &spexv1.CountInstancesRequest{Namespace: c.opts.Namespace, Spec: filter.Spec, Limit: filter.Limit, Consistency: consistency(filter.Stale)}
	resp, err := unary(ctx, c, call{name: "CountInstances"}, req, func(ep *endpoint) rpc[spexv1.CountInstancesRequest, spexv1.CountInstancesResponse] {
		return spexv1.NewCountServiceClient(ep.conn).CountInstances
	})
	if e := (*Error)(nil); errors.As(err, &e) && e.Code == codes.Unimplemented && !errors.Is(err, ErrNotGRPC) {
		return nil, &Error{
			Reason: typesv1.Reason_REASON_FEATURE_LEVEL, Code: codes.Unimplemented, NotApplied: true,
			Message: "the server cannot count instances: it runs an older release",
		}
	}
	if err != nil {
		return nil, err
	}
	return resp, partial(resp.GetFailures())
}
