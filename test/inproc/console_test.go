package inproc

import (
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestQuestionsOfTheConsole: what the console asks has an answer in the public API, from all shards together.
func TestQuestionsOfTheConsole(t *testing.T) {
	long.InGate(t)
	inBubble(t, testQuestionsOfTheConsole)
}

func testQuestionsOfTheConsole(t *testing.T) {
	c := Start(t, Options{})
	cl, ctx := c.Client(), testContext(t)
	for _, name := range []string{"Alpha", "beta", "gamma"} {
		apply(t, cl, pingPong(name))
	}
	mustInit(t, cl, "beta", "teacher")
	step(t, cl, "teacher", "ping", "right")
	step(t, cl, "teacher", "pong", "left")
	seal(t, cl, "beta")
	var odd []string
	for i := range 6 {
		id := inShard(t, 4, uint32(i%4)+1, "odd", i)
		odd = append(odd, id)
		time.Sleep(time.Second) // of the fake clock: the steps have different times
		mustInit(t, cl, "beta", id)
		if resp := step(t, cl, id, "explode", "left"); !slices.Equal(resp.GetJudgement().GetAllowedActions(), []string{"ping"}) {
			t.Errorf("allowed actions %q", resp.GetJudgement().GetAllowedActions())
		}
	}
	explode := edge("left", "explode", "left")

	// The newest occurrences of a deviation, over all shards.
	found, err := cl.FindDeviations(ctx, &spexv1.ListDeviationsRequest{Spec: "beta", Transition: explode, Occurrences: 4})
	if err != nil || len(found.GetDeviations()) != 1 {
		t.Fatalf("%v, %v", found, err)
	}
	d := found.GetDeviations()[0]
	var ids []string
	for _, o := range d.GetOccurrences() {
		ids = append(ids, o.GetInstance())
	}
	slices.Reverse(ids)
	if d.GetCount() != 6 || d.GetActivity().GetCount() != 6 || !slices.Equal(ids, odd[2:]) || !slices.Equal(d.GetAllowedActions(), []string{"ping"}) {
		t.Errorf("occurrences %q, want %q; %v", ids, odd[2:], d)
	}
	none, err := cl.FindDeviations(ctx, &spexv1.ListDeviationsRequest{Spec: "beta", SpecVersion: 7})
	if err != nil || len(none.GetDeviations()) != 0 {
		t.Errorf("deviations of another version: %v, %v", none, err)
	}

	// An acceptance that only looks.
	look := client.Acceptance{Review: client.Review{Spec: "beta", Transitions: []*typesv1.Transition{explode}}, DryRun: true}
	preview, err := cl.AcceptDeviations(ctx, look)
	if err != nil || preview.GetRefusal() == "" || preview.GetSteps() != 6 || preview.GetInstances() != 7 || preview.GetAfter().GetEquivalent() || preview.GetChanged() {
		t.Errorf("%v, %v", preview, err)
	}
	if _, transitions, err := cl.GetModel(ctx, "beta", 0); err != nil || len(transitions) != 3 {
		t.Errorf("the dry run changed the model: %v, %v", transitions, err)
	}

	// Who applied and who sealed.
	specs, err := cl.FindSpecifications(ctx, &spexv1.ListSpecificationsRequest{PageSize: 1, Order: spexv1.SpecificationOrder_SPECIFICATION_ORDER_DEVIATIONS})
	if err != nil || specs.GetTotal() != 3 || specs.GetDeviating() != 1 || specs.GetDeviations() != 1 || specs.GetSpecifications()[0].GetName() != "beta" || specs.GetSpecifications()[0].GetAppliedBy() == "" {
		t.Errorf("%v, %v", specs, err)
	}
	var names []string
	for token, more := "", true; more; more = token != "" {
		page, err := cl.FindSpecifications(ctx, &spexv1.ListSpecificationsRequest{PageSize: 1, PageToken: token, Contains: "A"})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range page.GetSpecifications() {
			names = append(names, s.GetName())
		}
		token = page.GetNextPageToken()
	}
	if !slices.Equal(names, []string{"Alpha", "beta", "gamma"}) {
		t.Errorf("pages: %q", names)
	}
	history, err := cl.ModelHistory(ctx, "beta", 0, 0)
	for _, e := range history.GetEvents() {
		if e.GetKind() == typesv1.ModelEventKind_MODEL_EVENT_KIND_SEALED && e.GetPrincipal() != specs.GetSpecifications()[0].GetAppliedBy() {
			t.Errorf("sealed by %q", e.GetPrincipal())
		}
	}
	if err != nil {
		t.Error(err)
	}

	// The graph, and that of one instance, which belongs to one specification.
	g, err := cl.Graph(ctx, &spexv1.GetGraphRequest{Spec: "beta"})
	if err != nil || g.GetTotal() != 4 || len(g.GetStates()) != 3 {
		t.Errorf("%v, %v", g, err)
	}
	if g, err = cl.Graph(ctx, &spexv1.GetGraphRequest{Spec: "beta", Instance: odd[0]}); err != nil || g.GetTotal() != 2 {
		t.Errorf("%v, %v", g, err)
	}
	_, err = cl.Graph(ctx, &spexv1.GetGraphRequest{Spec: "gamma", Instance: odd[0]})
	wantReason(t, err, typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND)

	// Instances by the beginning of their ids.
	count := 0
	for i, err := range cl.List(ctx, client.ListFilter{Prefix: "odd", PageSize: 2}) {
		if count++; err != nil || !slices.Contains(odd, i.GetId()) {
			t.Errorf("%v, %v", i, err)
		}
	}
	if count != len(odd) {
		t.Errorf("%d instances with the prefix, want %d", count, len(odd))
	}
}
