package client

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestListByTime: List asks for the order and for a full page, and yields the instances as they come.
func TestListByTime(t *testing.T) {
	for _, order := range []spexv1.InstanceOrder{spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, spexv1.InstanceOrder_INSTANCE_ORDER_CREATED} {
		var got []string
		for in, err := range list("default", ListFilter{Order: order}, func(r *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
			if r.Order != order || r.PageSize != MaxPage {
				t.Errorf("the request is %v", r)
			}
			return &spexv1.ListInstancesResponse{Instances: []*spexv1.Instance{{Id: "b"}, {Id: "c"}, {Id: "a"}}}, nil
		}) {
			check(t, err)
			got = append(got, in.GetId())
		}
		if strings.Join(got, " ") != "b c a" {
			t.Errorf("%v: got %v", order, got)
		}
	}
}

// TestListByTimeGoesOn: also over empty pages. It asks for no more than it still needs, and names a shard that fails on every page once.
func TestListByTimeGoesOn(t *testing.T) {
	down := []*spexv1.ShardFailure{{Shard: 2}}
	pages := map[string]*spexv1.ListInstancesResponse{
		"":  {Examined: 10, NextPageToken: "1", ReachedTime: timestamppb.New(time.Unix(9, 0)), Failures: down},
		"1": {Examined: 10, NextPageToken: "2", ReachedTime: timestamppb.New(time.Unix(7, 0)), Failures: down, Instances: []*spexv1.Instance{{Id: "b"}}},
		"2": {Examined: 1, NextPageToken: "3", ReachedTime: timestamppb.New(time.Unix(5, 0)), Instances: []*spexv1.Instance{{Id: "a"}}},
	}
	filter := ListFilter{Order: spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, Limit: 2, Progress: &ListProgress{}}
	var got []string
	var partial *PartialError
	for in, err := range list("default", filter, func(r *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
		if !r.Paged || int(r.PageSize) != 2-len(got) || pages[r.PageToken] == nil {
			t.Fatalf("after %v: %v", got, r)
		}
		return pages[r.PageToken], nil
	}) {
		if !errors.As(err, &partial) {
			got = append(got, in.GetId())
		}
	}
	if strings.Join(got, " ") != "b a" || partial == nil || len(partial.Failures) != 1 || filter.Progress.Examined() != 21 || filter.Progress.Reached().Unix() != 5 {
		t.Errorf("got %v, %v after %d instances, back to %v", got, partial, filter.Progress.Examined(), filter.Progress.Reached())
	}
}
