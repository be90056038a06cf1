package webhook

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// questioned is a cluster that notes which deviations it is asked about.
type questioned struct {
	Cluster
	ids []string
}

func (q *questioned) ListDeviations(_ context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	q.ids = req.GetIds()
	return &spexv1.ListDeviationsResponse{}, api.CheckDeviations(req)
}

func TestTheSenderAsksOnlyForTheDeviationsThatWait(t *testing.T) {
	var ids []string
	for i := range api.MaxDeviationIDs + 1 {
		ids = append(ids, fmt.Sprintf("a%09d", i))
	}
	for name, tt := range map[string]struct{ waiting, want []string }{
		"each once":         {[]string{ids[0], ids[1], ids[0]}, ids[:2]},
		"an unchecked rule": {[]string{""}, []string{triage.NoID}},
		"as many as fit":    {ids[1:], ids[1:]},
		"too many":          {ids, nil},
	} {
		s, now := newSettling(nil), time.Unix(1e9, 0)
		at := now.Add(-time.Minute)
		for i, id := range tt.waiting {
			s.takes(&spexv1.Report{Namespace: "shop", Spec: "order", Instance: fmt.Sprint(i), DeviationId: id, Revisable: true, Time: timestamppb.New(at)}, at)
			at = now // only the first is old enough to have settled
		}
		var tasks sync.WaitGroup
		cluster := &questioned{}
		s.look(t.Context(), &tasks, cluster, time.Second, now)
		tasks.Wait()
		if a := <-s.answers; a.err != nil || !slices.Equal(cluster.ids, tt.want) {
			t.Errorf("%s: the sender asks for %v, want %v: %v", name, cluster.ids, tt.want, a.err)
		}
	}
}
