package metrics

import (
	"maps"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestAListThatIsCutIsABlindSpot(t *testing.T) {
	got := map[string]float64{}
	lists(map[string]*spexv1.ListDeviationsResponse{
		"whole": {},
		"cut":   {ListTruncated: true},
		"both":  {ListTruncated: true, BlindSpots: []*spexv1.BlindSpot{{Kind: "truncated"}}},
	}, func(desc *prometheus.Desc, n float64, labels ...string) {
		if desc == blindSpots {
			got[strings.Join(labels, "/")] += n
		}
	})
	if want := map[string]float64{"cut//truncated": 1, "both//truncated": 1}; !maps.Equal(got, want) {
		t.Errorf("the blind spots are %v, want %v", got, want)
	}
}
