package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/api"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// placeOfLetter returns the place of an instance whose id is a letter: "a" is the latest.
func placeOfLetter(id string) fsm.Place {
	if id == "" {
		return fsm.Place{}
	}
	return fsm.Place{At: time.Unix(int64(1000-int(id[0])), 0), ID: id}
}

// answerOf makes the answer of a shard from the letters of its instances and, after a "|", the place at which it stopped.
func answerOf(shard int, text string) route.PartAnswer {
	letters, stopped, _ := strings.Cut(text, "|")
	list := &spexv1.ListInstancesResponse{}
	a := route.PartAnswer{Part: route.Part{Shard: uint32(shard)}, Resp: &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_List{List: list}}}
	for id := range strings.SplitSeq(letters, "") {
		list.Instances = append(list.Instances, &spexv1.Instance{Id: id, UpdatedAt: timestamppb.New(placeOfLetter(id).At)})
	}
	switch at := placeOfLetter(stopped); stopped {
	case "":
	case "down":
		a.Err = errors.New("down")
	default:
		list.NextPageToken, list.ReachedTime = api.FormatPlace(at), timestamppb.New(at.At)
	}
	return a
}

func TestMergeInTheOrderOfTime(t *testing.T) {
	for _, tc := range []struct {
		name   string
		shards []string
		want   string // as the answer of a shard, and the shards that failed
	}{
		{"all shards at their ends", []string{"ad", "b"}, "abd []"},
		{"a shard has not come as far as the others", []string{"ad", "b|c", "|e"}, "ab|c []"},
		{"more than a page", []string{"ad", "bc", "e"}, "abcd|d []"},
		{"a shard is down", []string{"|down", "b|c"}, "b|c [1]"},
	} {
		m := &timeMerge{order: spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, size: 4, page: &spexv1.ListInstancesResponse{}}
		var answers []route.PartAnswer
		for i, text := range tc.shards {
			answers = append(answers, answerOf(i+1, text))
		}
		more, err := m.add(answers)
		got, failed := "", []uint32{}
		for _, in := range m.page.GetInstances() {
			got += in.GetId()
		}
		if more {
			got += "|" + m.at.ID
		}
		for _, f := range m.page.GetFailures() {
			failed = append(failed, f.GetShard())
		}
		if got = fmt.Sprint(got, " ", failed); err != nil || got != tc.want {
			t.Errorf("%s: got %q, %v, want %q", tc.name, got, err, tc.want)
		}
	}
}
