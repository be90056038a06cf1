package drill

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/drill"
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
		if err := (&drillFlags{}).answer(report, g); err != nil {
			t.Errorf("%+v, with load and without a gate: %v", answer, err)
		}
		for _, err := range []error{
			(&drillFlags{failOnDeviation: true}).answer(report, g), (&drillFlags{failOnUnchecked: true}).answer(report, g),
			(&serviceDrill{flags: &drillFlags{}}).conclude(report, g, nil),
		} {
			if (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: %v, want %q", answer, err, want)
			}
		}
	}
}

func TestOpenDeadlinesAreCounted(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	at := func(seconds time.Duration) *timestamppb.Timestamp {
		return timestamppb.New(now.Add(seconds * time.Second))
	}
	missed := &spexv1.Instance{CreatedAt: at(-9), Deadline: at(-1), TimedOut: true, Expected: []*spexv1.Expectation{{Deadline: at(-1), Overdue: true}}}
	old := &spexv1.Instance{CreatedAt: at(-3), Deadline: at(1), Expected: []*spexv1.Expectation{{Deadline: at(3)}}}
	young := &spexv1.Instance{CreatedAt: at(-1), Deadline: at(5)}
	for want, list := range map[string][]*spexv1.Instance{
		"": {missed},
		"1 deadline or timeout is still open. None is of an instance from before the end of the last fault":                                                {young},
		"3 deadlines or timeouts are still open. Instances from before the end of the last fault have 2. To judge these, make --settle at least 4s longer": {missed, old, young},
	} {
		open, err := countOpen(func(yield func(*spexv1.Instance, error) bool) {
			for _, in := range list {
				yield(in, nil)
			}
		}, now.Add(-2*time.Second))
		if got := open.text(now); err != nil || got != want {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
	}
	if got := (openDeadlines{searched: maxSearched}).text(now); !strings.Contains(got, "the others were not searched") {
		t.Errorf("a search that was cut short: %q", got)
	}
}

func TestBeginningsAreNoCheckedSteps(t *testing.T) {
	key := specName{"shop", "order"}
	with := func(steps, instances uint64) *standing {
		return &standing{specs: []specName{key}, lists: map[specName]*spexv1.ListDeviationsResponse{key: {Checked: []*spexv1.Checked{{Steps: steps, Instances: instances}}}}}
	}
	for steps, want := range map[uint64]uint64{12: 0, 13: 0, 14: 1} {
		if _, got := with(steps, 8).since(with(10, 5)); got != want {
			t.Errorf("3 new instances, and from 10 to %d steps: %d count, want %d", steps, got, want)
		}
	}
}

// Under traffic, the newest instances always have open deadlines.
func TestOnlyOldDeadlinesExpire(t *testing.T) {
	for open, fails := range map[openDeadlines]bool{{searched: 9, all: 3}: false, {searched: 9, all: 4, old: 1}: true, {searched: maxSearched, all: 3}: true} {
		d := &drillWatch{expire: true}
		left := d.expireOld(specName{"default", "sale"}, open)
		g := d.decide(&drill.Deviations{}, nil)
		if left.all != 3 || (g.deviation != nil) != fails {
			t.Errorf("%+v leaves %+v, and the gate says %v", open, left, g.deviation)
		}
	}
}
