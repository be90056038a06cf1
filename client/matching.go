package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// UnevaluatedError reports that an expression had no value for some instances, for example
// because their meta lacks a key that the expression reads. These instances were neither listed
// nor deleted.
type UnevaluatedError struct {
	// Count is the number of these instances, above 0.
	Count uint64
	// Example states why the expression had no value for one of these instances.
	Example string
}

// Error returns the count and the example.
func (e *UnevaluatedError) Error() string {
	return fmt.Sprintf("spex: the expression has no value for %d instances, which are left out: %s", e.Count, e.Example)
}

// incompleteness collects what is missing from the pages of an answer.
type incompleteness struct {
	failures    []*spexv1.ShardFailure
	unevaluated uint64
	example     string
}

// add records what is missing from a page.
func (i *incompleteness) add(page interface {
	GetFailures() []*spexv1.ShardFailure
	GetUnevaluated() uint64
	GetUnevaluatedError() string
}) {
	for _, f := range page.GetFailures() { // each page of a list in the order of time asks every shard
		if !slices.ContainsFunc(i.failures, func(known *spexv1.ShardFailure) bool { return known.GetShard() == f.GetShard() }) {
			i.failures = append(i.failures, f)
		}
	}
	if i.unevaluated += page.GetUnevaluated(); i.example == "" {
		i.example = page.GetUnevaluatedError()
	}
}

// errors returns a *PartialError if shards did not answer, and an *UnevaluatedError if the
// expression had no value for some instances.
func (i *incompleteness) errors() (list []error) {
	if len(i.failures) > 0 {
		list = append(list, &PartialError{Failures: i.failures})
	}
	if i.unevaluated > 0 {
		list = append(list, &UnevaluatedError{Count: i.unevaluated, Example: i.example})
	}
	return list
}

// DeleteFilter selects the instances that DeleteMatching deletes. Empty fields match everything.
type DeleteFilter struct {
	// Spec is the name of a specification.
	Spec string
	// State is the current state.
	State string
	// Where is as in ListFilter. It must be given: "true" matches every instance.
	Where string
	// Stuck is as in ListFilter.
	Stuck time.Duration
	// DryRun counts what matches and deletes nothing.
	DryRun bool
	// Resume is the Next of an earlier Deletion, which DeleteMatching then continues. If it is
	// empty, the deletion starts from the beginning.
	Resume string
	// Progress, if set, is called after each page with the sums so far. It must not block.
	Progress func(Deletion)
}

// Deletion is the result of DeleteMatching.
type Deletion struct {
	// Matched counts the instances that matched when the shard examined them. Deleted counts the
	// matching instances that DeleteMatching deleted. MovedOn counts the matching instances that it
	// left alone because they took a step, or were deleted or begun anew, before the deletion was
	// applied. If an answer was lost and the client repeated the request, the counts lack the
	// instances that the first request deleted.
	Matched, Deleted, MovedOn uint64
	// Examined counts all instances that the shards examined.
	Examined uint64
	// Next continues the deletion when it is given as DeleteFilter.Resume; it is empty when the
	// deletion is complete.
	Next string
}

// DeleteMatching deletes the instances that match, page by page, until all shards are done or a
// page fails. It deletes an instance only if the instance is still at the step at which it matched.
// The Deletion is also valid together with an error:
//
//   - *PartialError names the shards that did not answer; all other shards are done.
//   - *UnevaluatedError, perhaps joined with a *PartialError, reports that Where has no
//     value for some instances, which were not deleted.
//   - With any other error, Deletion.Next is where to resume.
func (c *Client) DeleteMatching(ctx context.Context, filter DeleteFilter) (Deletion, error) {
	done, err := deleteMatching(ctx, c.opts.Namespace, filter, func(ctx context.Context, req *spexv1.DeleteMatchingRequest) (*spexv1.DeleteMatchingResponse, error) {
		// The client may repeat an attempt: the instances that the first attempt deleted do not
		// match again.
		cl := call{name: "DeleteMatching", write: !req.DryRun}
		return unary(ctx, c, cl, req, func(ep *endpoint) rpc[spexv1.DeleteMatchingRequest, spexv1.DeleteMatchingResponse] {
			return spexv1.NewInstanceServiceClient(ep.conn).DeleteMatching
		})
	})
	return done, c.opts.Handler.decide(ctx, Event{Operation: "DeleteMatching", Spec: filter.Spec}, err)
}

// joined joins errors, and returns a single one as it is.
func joined(errs []error) error {
	if len(errs) == 1 {
		return errs[0]
	}
	return errors.Join(errs...)
}

// deleteMatching does the work of DeleteMatching for every manager. It calls page, which
// sends the request for one page of instances, until all pages are done or one fails.
func deleteMatching(ctx context.Context, namespace string, filter DeleteFilter,
	page func(context.Context, *spexv1.DeleteMatchingRequest) (*spexv1.DeleteMatchingResponse, error)) (Deletion, error) {
	sum := Deletion{Next: filter.Resume}
	var missing incompleteness
	for {
		resp, err := page(ctx, &spexv1.DeleteMatchingRequest{
			Namespace: namespace, Spec: filter.Spec, State: filter.State, Where: filter.Where, StuckNanos: int64(filter.Stuck),
			DryRun: filter.DryRun, PageToken: sum.Next,
		})
		if err != nil {
			return sum, joined(append(missing.errors(), err))
		}
		missing.add(resp)
		sum.Matched += resp.GetMatched()
		sum.Deleted += resp.GetDeleted()
		sum.MovedOn += resp.GetMovedOn()
		sum.Examined += resp.GetExamined()
		sum.Next = resp.GetNextPageToken()
		if filter.Progress != nil {
			filter.Progress(sum)
		}
		if sum.Next == "" {
			return sum, joined(missing.errors())
		}
	}
}
