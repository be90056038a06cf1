package api

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A page reads only its own pieces of a long history, wherever it begins and ends.
func TestPagesOfALongHistory(t *testing.T) {
	const steps, kept = 1100, 1000
	r := newReader(t)
	r.Machine.SetCacheBytes(0)
	entry := &statev1.Entry{FeatureLevel: feature.Newest, TimeUnixNano: r.Now().UnixNano()}
	var want []string
	for n := range steps {
		want = append(want, fmt.Sprint("a", n%7))
		entry.Commands = append(entry.Commands, StepCommand(&spexv1.TransitionRequest{Namespace: "default", Id: "c", Action: want[n], ToState: "s"}, nil))
	}
	data, err := proto.Marshal(entry)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.Machine.Apply(r.Machine.Applied()+1, data); err != nil {
		t.Fatal(err)
	}
	for _, newestFirst := range []bool{false, true} {
		for _, size := range []uint32{1, 17, kept} {
			var got []string
			req := &spexv1.GetHistoryRequest{Namespace: "default", Id: "c", PageSize: size, NewestFirst: newestFirst}
			for more := true; more; more = req.PageToken != "" {
				resp, err := r.History(req, &spexv1.ReadInfo{}, plainTokens{})
				if err != nil {
					t.Fatal(err)
				}
				for _, s := range resp.GetSteps() {
					got = append(got, s.GetAction())
				}
				req.PageToken = resp.GetNextPageToken()
			}
			if newestFirst {
				slices.Reverse(got)
			}
			if !slices.Equal(got, want[steps-kept:]) {
				t.Errorf("pages of %d, newest first %t: %v", size, newestFirst, got)
			}
		}
	}
}
