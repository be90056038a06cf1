package drill

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/drill"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestAServiceMustRunAtTheEnd(t *testing.T) {
	for want, answer := range map[string]agentAnswer{
		"":                         {Process: "7"},
		"1 service did not run":    {Trouble: "has ended on its own"},
		"still has the fault kill": {Now: drill.Kill},
		"it is not known":          {Error: "broken"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(answer) }))
		defer server.Close()
		report := &drill.Report{OK: true, Deviations: &drill.Deviations{}}
		g := gates{dead: checkServices(t.Context(), &agents{services: []string{"a"}, urls: map[string]string{"a": server.URL}, http: server.Client()}, report.Deviations)}
		if err := g.failure(view.Gates{}, nil); err != nil {
			t.Errorf("%+v, without a gate: %v", answer, err)
		}
		for _, asked := range []view.Gates{wholeGate, {Deviation: true}, {Unchecked: true}} {
			err := g.failure(asked, nil)
			if (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: %v, want %q", answer, err, want)
			}
		}
	}
}

func TestBeginningsAreNoCheckedSteps(t *testing.T) {
	key := specName{"shop", "order"}
	with := func(steps, instances uint64) *standing {
		return &standing{specs: []specName{key}, lists: map[specName]*spexv1.ListDeviationsResponse{key: {Checked: []*spexv1.Checked{{Steps: steps, Instances: instances, Beginnings: &instances}}}}}
	}
	for steps, want := range map[uint64]uint64{12: 0, 13: 0, 14: 1} {
		if _, got := with(steps, 8).since(with(10, 5)); got != want {
			t.Errorf("3 new instances, and from 10 to %d steps: %d count, want %d", steps, got, want)
		}
	}
}
