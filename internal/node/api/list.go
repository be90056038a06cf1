package api

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/verdict/sieve"
	"github.com/spexio/spex/internal/wire/codec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxSharedBytes is the size up to which a listed instance may keep its record in memory, which saves a copy.
const maxSharedBytes = 4 << 10

// Filter has the fields that a list and a deletion by expression have in common.
type Filter interface {
	GetNamespace() string
	GetSpec() string
	GetState() string
	GetWhere() string
	GetStuckNanos() int64
}

// Selection compiles a filter. It fails only if the request has a mistake.
func Selection(queries *query.Cache, f Filter) (*query.Selection, error) {
	s := &query.Selection{Namespace: f.GetNamespace(), Spec: f.GetSpec(), State: f.GetState(), Stuck: time.Duration(f.GetStuckNanos())}
	if list, ok := f.(*spexv1.ListInstancesRequest); ok {
		s.Uninitialised, s.Prefix = true, list.GetIdPrefix()
	}
	if f.GetWhere() == "" {
		return s, nil
	}
	var err error
	if s.Where, err = queries.Compile(f.GetWhere()); err != nil {
		return nil, query.Refusal(err)
	}
	return s, nil
}

// List answers ListInstances with the instances that come after the next page token of the page before. In the order
// of the ids that token is an id, and in the order of time a result of FormatPlace.
//
// A request with an order and without paged has only one page. List then fails with query.ErrStopped if ctx ends
// before the page is complete.
func (r *Reader) List(ctx context.Context, req *spexv1.ListInstancesRequest, after string, info *spexv1.ReadInfo) (*spexv1.ListInstancesResponse, error) {
	page, err := r.selectPage(ctx, req, func(s *query.Selection, stop func() bool) (query.Page, error) {
		s.WithoutSteps = true
		size, created := int(req.GetPageSize()), req.GetOrder() == spexv1.InstanceOrder_INSTANCE_ORDER_CREATED
		switch {
		case req.GetOrder() == spexv1.InstanceOrder_INSTANCE_ORDER_UNSPECIFIED:
			return s.Examine(r.Machine, r.Now(), after, size, stop)
		case !req.GetPaged():
			return s.Newest(r.Machine, r.Now(), created, size, stop)
		}
		at, err := ParsePlace(after)
		if err != nil {
			return query.Page{}, err
		}
		return s.Latest(r.Machine, r.Now(), created, at, size, stop)
	})
	if err != nil {
		return nil, err
	}
	resp := &spexv1.ListInstancesResponse{
		Reads: []*spexv1.ReadInfo{info}, NextPageToken: nextAfter(page), Examined: uint64(page.Examined),
		Unevaluated: uint64(page.Unevaluated), UnevaluatedError: page.Problem,
	}
	if page.More && req.GetOrder() != spexv1.InstanceOrder_INSTANCE_ORDER_UNSPECIFIED {
		resp.NextPageToken, resp.ReachedTime = FormatPlace(fsm.Place{At: page.At, ID: page.Last}), timestamppb.New(page.At)
	}
	for _, v := range page.Matched {
		in := r.listed(v)
		if sieve.BytesOf(v) > maxSharedBytes {
			in = codec.Detach(in)
		}
		resp.Instances = append(resp.Instances, in)
	}
	return resp, nil
}

// Matching finds up to limit matching instances whose ids come after the given one. The caller
// deletes them, and completes the answer to DeleteMatching that Matching returns. The next page
// token is the last id of the page.
func (r *Reader) Matching(ctx context.Context, req *spexv1.DeleteMatchingRequest, after string, limit int) (*spexv1.DeleteMatchingResponse, []*fsm.InstanceView, error) {
	page, err := r.selectPage(ctx, req, func(s *query.Selection, stop func() bool) (query.Page, error) {
		return s.Examine(r.Machine, r.Now(), after, limit, stop)
	})
	if err != nil {
		return nil, nil, err
	}
	return &spexv1.DeleteMatchingResponse{
		Matched: uint64(len(page.Matched)), NextPageToken: nextAfter(page), Examined: uint64(page.Examined),
		Unevaluated: uint64(page.Unevaluated), UnevaluatedError: page.Problem,
	}, page.Matched, nil
}

// selectPage has find look for a page of what a filter selects and the caller may see.
func (r *Reader) selectPage(ctx context.Context, f Filter, find func(s *query.Selection, stop func() bool) (query.Page, error)) (query.Page, error) {
	s, err := Selection(r.Queries, f)
	if err != nil {
		return query.Page{}, err
	}
	s.Specs, s.Budget = r.Specs, r.Budget
	page, err := find(s, func() bool { return ctx.Err() != nil })
	return page, cmp.Or(r.readFailure(), query.Refusal(err))
}

func nextAfter(p query.Page) string {
	if !p.More {
		return ""
	}
	return p.Last
}

// FormatPlace returns a place in the order of time as a text, which is empty for the beginning.
func FormatPlace(p fsm.Place) string {
	if p.ID == "" {
		return ""
	}
	return strconv.FormatInt(p.At.UnixNano(), 36) + " " + p.ID
}

// ParsePlace is the inverse of FormatPlace. Its error is that of BadPageToken.
func ParsePlace(text string) (fsm.Place, error) {
	if text == "" {
		return fsm.Place{}, nil
	}
	number, id, _ := strings.Cut(text, " ")
	nanos, err := strconv.ParseInt(number, 36, 64)
	if err != nil || id == "" || !utf8.ValidString(id) {
		return fsm.Place{}, BadPageToken()
	}
	return fsm.Place{At: time.Unix(0, nanos), ID: id}, nil
}
