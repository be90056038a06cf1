package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"

	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// CountFilter says which instances Count counts.
type CountFilter struct {
	// Spec is the name of a specification; empty means all.
	Spec string
	// Where is as in ListFilter. With it, Count reads the instances that match, as List does.
	Where string
	// Limit is the maximum number of states in the response, up to 10,000; 0 means 1,000.
	Limit uint32
	// Stale lets any replica of each shard answer.
	Stale bool
}

// Count returns how many instances are in each state, the fullest state first. The shards keep these numbers, so without
// Where it takes no longer with more instances.
//
// When shards did not respond, it returns the numbers of the others and a *PartialError. An *UnevaluatedError is as for List.
func (c *Client) Count(ctx context.Context, filter CountFilter) (*spexv1.CountInstancesResponse, error) {
	if filter.Where != "" {
		return c.countMatching(ctx, filter)
	}
	req := &spexv1.CountInstancesRequest{Namespace: c.opts.Namespace, Spec: filter.Spec, Limit: filter.Limit, Consistency: consistency(filter.Stale)}
	resp, err := unary(ctx, c, call{name: "CountInstances"}, req, func(ep *endpoint) rpc[spexv1.CountInstancesRequest, spexv1.CountInstancesResponse] {
		return spexv1.NewCountServiceClient(ep.conn).CountInstances
	})
	if err != nil {
		return nil, err
	}
	return resp, partial(resp.GetFailures())
}

// countMatching counts a list.
func (c *Client) countMatching(ctx context.Context, filter CountFilter) (*spexv1.CountInstancesResponse, error) {
	if filter.Limit > protocol.MaxStates {
		return nil, &Error{
			Reason: typesv1.Reason_REASON_LIMIT_EXCEEDED, Code: codes.InvalidArgument, NotApplied: true,
			Message: fmt.Sprintf("limit is %d, and may be at most %d: ask for fewer states", filter.Limit, protocol.MaxStates),
		}
	}
	var sum protocol.StateSum
	var missing []error
	var failed *PartialError
	for in, err := range c.List(ctx, ListFilter{Spec: filter.Spec, Where: filter.Where, Stale: filter.Stale, PageSize: MaxPage}) {
		var unevaluated *UnevaluatedError
		switch {
		case errors.As(err, &failed), errors.As(err, &unevaluated):
			missing = append(missing, err)
		case err != nil:
			return nil, err
		default:
			sum.Add(countOf(in))
		}
	}
	resp := sum.Fullest(cmp.Or(int(filter.Limit), protocol.DefaultStates))
	if failed != nil {
		resp.Failures = failed.Failures
	}
	return resp, joined(missing)
}

func countOf(in *spexv1.Instance) *spexv1.StateCount {
	one := &spexv1.StateCount{Spec: in.GetSpec(), SpecVersion: in.GetSpecVersion(), State: in.GetState(), Instances: 1}
	if in.GetOffModel() {
		one.OffModel = 1
	}
	if protocol.Overdue(in) {
		one.Overdue = 1
	}
	if protocol.Deviating(in) {
		one.Deviating = 1
	}
	return one
}
