package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestListByTime: List yields the instances in the requested order, or an error. A server of an
// older release does not know the order, and sends a page by id.
func TestListByTime(t *testing.T) {
	at := func(id string, created, updated int64) *spexv1.Instance {
		return &spexv1.Instance{Id: id, CreatedAt: timestamppb.New(time.Unix(created, 0)), UpdatedAt: timestamppb.New(time.Unix(updated, 0))}
	}
	byID := []*spexv1.Instance{at("a", 3, 5), at("b", 2, 9), at("c", 1, 7)}
	for _, tc := range []struct {
		name  string
		order spexv1.InstanceOrder
		next  string
		want  string
	}{
		{"an older server with everything on its page", spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, "", "b c a"},
		{"the same by the beginning", spexv1.InstanceOrder_INSTANCE_ORDER_CREATED, "", "a b c"},
		{"an older server with more", spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, "more", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newNet("a:1")
				defer net.stop()
				var asked []*spexv1.ListInstancesRequest
				net.node("a:1").list = func(r *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
					asked = append(asked, r)
					return &spexv1.ListInstancesResponse{Instances: byID, NextPageToken: tc.next}, nil
				}
				c := net.client(t, nil, "a:1")
				defer c.Close()
				var got []string
				var failed error
				for in, err := range c.List(context.Background(), ListFilter{Order: tc.order}) {
					if err != nil {
						failed = err
						continue
					}
					got = append(got, in.GetId())
				}
				if strings.Join(got, " ") != tc.want || errors.Is(failed, ErrFeatureLevel) != (tc.next != "") {
					t.Errorf("got %v, %v, want %q", got, failed, tc.want)
				}
				if len(asked) != 1 || asked[0].Order != tc.order || asked[0].PageSize != MaxPage {
					t.Errorf("the requests were %v", asked)
				}
			})
		})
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

func TestCountAtAnOlderServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1")
		defer net.stop()
		c := net.client(t, nil, "a:1")
		defer c.Close()
		if counts, err := c.Count(t.Context(), CountFilter{}); counts != nil || !errors.Is(err, ErrFeatureLevel) {
			t.Errorf("got %v, %v", counts, err)
		}
	})
}
