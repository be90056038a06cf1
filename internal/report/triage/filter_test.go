package triage

import (
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// backlog has a step without an owner, a broken rule that is assigned, and a timeout that is known.
func backlog() *world {
	w := newWorld()
	w.def.Rules[0].Description = "An order is paid once. Ask Zoë why."
	w.happens(shipped, 1)
	w.happens(shipped, 9)
	w.happens(broken, 5)
	w.happens(timedOut, 3).Count = 7
	decisions := map[string]*statev1.Decision{
		broken.ID():   {Owner: "payments", AssignedTime: nanos(at(10))},
		timedOut.ID(): {State: Known, Owner: "depot", Note: "ticket 88", Time: nanos(at(10))},
	}
	s := w.Specs["order"]
	s.Decision = func(id string) *statev1.Decision { return decisions[id] }
	w.Specs["order"] = s
	return w
}

func TestFiltersAndOrdersLeaveTheSummaryAlone(t *testing.T) {
	type request = spexv1.ListDeviationsRequest
	type keys = []ledger.Key
	whole := backlog().list().Summary
	for _, c := range []struct {
		req  *request
		want keys
	}{
		{&request{Search: "PAID"}, keys{shipped, broken}},
		{&request{Search: " once  paid "}, keys{broken}},
		{&request{Search: "ZOË"}, keys{broken}},
		{&request{Search: "broken: An order is paid once"}, keys{broken}},
		{&request{Search: "forbidden: new → ship → paid"}, keys{shipped}},
		{&request{Search: "forbidden"}, keys{shipped}},
		{&request{Search: "ticket 88"}, keys{timedOut}},
		{&request{Search: "ticket 88", Unreviewed: true}, nil},
		{&request{Search: broken.ID()[:6]}, keys{broken}},
		{&request{Search: broken.ID()[:4]}, nil},
		{&request{Search: ".*"}, nil},
		{&request{Owner: "payments"}, keys{broken}},
		{&request{Owner: "pay"}, nil},
		{&request{Unassigned: true}, keys{shipped}},
		{&request{Order: spexv1.DeviationOrder_DEVIATION_ORDER_LAST_SEEN}, keys{shipped, broken, timedOut}},
		{&request{Order: spexv1.DeviationOrder_DEVIATION_ORDER_FIRST_SEEN}, keys{broken, timedOut, shipped}},
		{&request{Order: spexv1.DeviationOrder_DEVIATION_ORDER_COUNT, Limit: 2}, keys{timedOut, shipped}},
	} {
		w := backlog()
		proto.Merge(w.req, c.req)
		resp := w.list()
		if !slices.EqualFunc(resp.List, c.want, func(d *spexv1.DeviationInfo, k ledger.Key) bool { return d.Id == k.ID() }) {
			t.Errorf("%v lists %v, want %v", c.req, resp.List, c.want)
		}
		if !proto.Equal(resp.Summary, whole) {
			t.Errorf("%v changes the summary to %v", c.req, resp.Summary)
		}
	}
}

func TestFacetsShowOtherStatesAndOwners(t *testing.T) {
	w := backlog()
	w.req.Search = "new"
	w.req.States = []string{Fixed}
	facets := w.list().Facets
	if want := map[string]uint32{Open: 1, Known: 1}; !maps.Equal(facets.States, want) {
		t.Errorf("the states are %v, want %v", facets.States, want)
	}
	if want := []string{"depot", "payments"}; !slices.Equal(facets.Owners, want) {
		t.Errorf("the owners are %v, want %v", facets.Owners, want)
	}
}

func TestTheTitleDescribesTheRuleThatWasBroken(t *testing.T) {
	for _, c := range []struct {
		newest *typesv1.Rule
		want   string
	}{
		{&typesv1.Rule{Name: "once", Description: "Nobody pays twice"}, "Nobody pays twice"},
		{&typesv1.Rule{Name: "once", Description: "Two payments at most", Require: "count.pay < 2"}, "An order is paid once"},
		{&typesv1.Rule{Name: "once", Description: "Each part is paid once", ForEvery: []string{"part"}}, "An order is paid once"},
		{&typesv1.Rule{Name: "other", Description: "Another rule"}, "An order is paid once"},
	} {
		w := backlog()
		w.relaxes(11)
		w.Specs["order"].newest().Definition.Rules = []*typesv1.Rule{c.newest}
		w.req.Rule = "once"
		d := w.list().List[0]
		if d.RuleTitle != c.want || d.Title != `rule "once" is broken` {
			t.Errorf("after %v, the titles are %q and %q, want %q and the rule's name", c.newest, d.RuleTitle, d.Title, c.want)
		}
	}
}
