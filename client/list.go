package client

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ListFilter selects instances. Empty fields match everything.
type ListFilter struct {
	// Spec is the name of a specification.
	Spec string
	// State is the current state.
	State string
	// Prefix is what the ids begin with. The server examines no other instances.
	Prefix string
	// Where is a CEL expression of type bool over the instance, such as
	//
	//	state == "pending" && age > duration("1h")
	//
	// of up to 4 KiB. An instance for which it has no value does not match; see UnevaluatedError.
	Where string
	// Stuck, when above 0, selects instances whose last step is older than Stuck, and whose state
	// the model can leave.
	Stuck time.Duration
	// Order, when set, yields the latest instances first. An instance that takes a step meanwhile
	// moves to the front, and may be missed.
	Order spexv1.InstanceOrder
	// Limit is the maximum number of instances to yield; 0 means all or, with an Order, MaxPage.
	Limit int
	// Stale lets any replica of each shard answer.
	Stale bool
	// PageSize is how many instances one response carries, up to MaxPage; 0 leaves the choice
	// to the server.
	PageSize uint32
	// Progress, if set, is updated after each page.
	Progress *ListProgress
}

// ListProgress shows how far a list has come. A list whose filter matches little may read many pages before it yields
// an instance. The zero value is ready for use, and its methods may be called from any goroutine.
type ListProgress struct {
	examined atomic.Uint64
	reached  atomic.Pointer[timestamppb.Timestamp]
}

// Examined returns for how many instances the servers have evaluated Where or Stuck.
func (p *ListProgress) Examined() uint64 { return p.examined.Load() }

// Reached returns the time back to which a list with an Order has come, and else the zero time.
func (p *ListProgress) Reached() time.Time {
	if t := p.reached.Load(); t != nil {
		return t.AsTime()
	}
	return time.Time{}
}

func consistency(stale bool) spexv1.Consistency {
	if stale {
		return spexv1.Consistency_CONSISTENCY_STALE
	}
	return spexv1.Consistency_CONSISTENCY_LINEARIZABLE
}

// request builds the request for a page. left is what remains of the limit.
func (f ListFilter) request(namespace, token string, left int) *spexv1.ListInstancesRequest {
	req := &spexv1.ListInstancesRequest{
		Namespace: namespace, Spec: f.Spec, State: f.State, Where: f.Where, StuckNanos: int64(f.Stuck), IdPrefix: f.Prefix,
		Consistency: consistency(f.Stale), PageSize: f.PageSize, PageToken: token,
		Order: f.Order, Paged: f.Order != spexv1.InstanceOrder_INSTANCE_ORDER_UNSPECIFIED,
	}
	switch {
	case req.Paged:
		req.PageSize = uint32(min(left, MaxPage))
	case req.PageSize == 0 && f.Limit > 0:
		req.PageSize = uint32(min(f.Limit, MaxPage))
	}
	return req
}

// List yields the instances that match, ordered by shard and then by id, unless the filter has
// another order. When shards did not answer, it yields one *PartialError after the instances of the
// other shards. If the expression in filter.Where had no value for some instances, one
// *UnevaluatedError comes last. Every other error ends the iteration.
func (c *Client) List(ctx context.Context, filter ListFilter) iter.Seq2[*spexv1.Instance, error] {
	return list(c.opts.Namespace, filter, func(req *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
		return unary(ctx, c, call{name: "ListInstances"}, req, func(ep *endpoint) rpc[spexv1.ListInstancesRequest, spexv1.ListInstancesResponse] {
			return spexv1.NewInstanceServiceClient(ep.conn).ListInstances
		})
	})
}

// list does the work of List for every manager. It calls read for one page after the other.
func list(namespace string, filter ListFilter, read func(*spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error)) iter.Seq2[*spexv1.Instance, error] {
	if filter.Limit <= 0 && filter.Order != spexv1.InstanceOrder_INSTANCE_ORDER_UNSPECIFIED {
		filter.Limit = MaxPage
	}
	return func(yield func(*spexv1.Instance, error) bool) {
		var missing incompleteness
		left := filter.Limit
		for token, more := "", true; more; more = token != "" && (filter.Limit <= 0 || left > 0) {
			req := filter.request(namespace, token, left)
			page, err := read(req)
			if err != nil {
				yield(nil, err)
				return
			}
			missing.add(page)
			if p := filter.Progress; p != nil {
				p.examined.Add(page.GetExamined())
				p.reached.Store(page.GetReachedTime())
			}
			for _, in := range page.GetInstances() {
				if !yield(in, nil) {
					return
				}
				if left--; left == 0 {
					break
				}
			}
			token = page.GetNextPageToken()
		}
		for _, err := range missing.errors() {
			if !yield(nil, err) {
				return
			}
		}
	}
}
