package client

import (
	"context"
	"slices"

	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// EraseFilter selects what Erase erases: either IDs or Where.
type EraseFilter struct {
	// IDs are any number of identifiers, also of instances that were deleted or pruned.
	IDs []string
	// Where is as in ListFilter. It selects among the instances that exist. Those that were deleted or pruned have no metadata to
	// select by, so all of them lose the values of metadata and data that reports still have. Their identifiers stay.
	Where string
	// DryRun counts what matches and erases nothing.
	DryRun bool
}

// Erasure is the result of Erase.
type Erasure struct {
	// Number is for ErasureStatus. It is 0 if nothing was begun.
	Number uint64
	// Matched counts the existing instances that were selected, and Absent has the IDs without an instance. If the
	// client had to repeat a request, the instances that the first attempt erased count as absent.
	Matched uint64
	Absent  []string
}

// Erase removes instances with their identifiers and metadata from deviations, reports, later backups, and the files of
// all nodes. It needs the role owner for the whole namespace. The cluster completes what Erase has begun by itself;
// ErasureStatus tells when.
//
// After an error, the Erasure describes what was begun, and the call may be repeated. *PartialError and
// *UnevaluatedError are as for DeleteMatching.
func (c *Client) Erase(ctx context.Context, filter EraseFilter) (Erasure, error) {
	var sum Erasure
	var missing incompleteness
	ids := slices.Compact(slices.Sorted(slices.Values(filter.IDs)))
	for token := ""; ; {
		n := min(len(ids), spec.MaxErased)
		req := &spexv1.EraseInstancesRequest{Namespace: c.opts.Namespace, Ids: ids[:n], Where: filter.Where, DryRun: filter.DryRun, PageToken: token}
		resp, err := unary(ctx, c, call{name: "EraseInstances", write: !filter.DryRun}, req,
			func(ep *endpoint) rpc[spexv1.EraseInstancesRequest, spexv1.EraseInstancesResponse] {
				return spexv1.NewErasureServiceClient(ep.conn).EraseInstances
			})
		if err != nil {
			return sum, err
		}
		missing.add(resp)
		sum.Number = max(sum.Number, resp.GetErasure())
		sum.Matched += resp.GetMatched()
		sum.Absent = append(sum.Absent, resp.GetAbsent()...)
		if ids, token = ids[n:], resp.GetNextPageToken(); len(ids) > 0 || token != "" {
			continue
		}
		return sum, joined(missing.errors())
	}
}

// ErasureStatus tells which shards and nodes have completed an erasure and all earlier ones. The number 0 stands for the
// newest erasure of the cluster.
func (c *Client) ErasureStatus(ctx context.Context, number uint64) (*spexv1.GetErasureResponse, error) {
	return unary(ctx, c, call{name: "GetErasure"}, &spexv1.GetErasureRequest{Namespace: c.opts.Namespace, Erasure: number},
		func(ep *endpoint) rpc[spexv1.GetErasureRequest, spexv1.GetErasureResponse] {
			return spexv1.NewErasureServiceClient(ep.conn).GetErasure
		})
}
