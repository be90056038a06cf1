package inproc

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/drill"
)

func TestDrillLeavesNothing(t *testing.T) { inBubble(t, testDrillLeavesNothing) }

func testDrillLeavesNothing(t *testing.T) {
	var hook receiver
	c := Start(t, Options{Nodes: 1, Shards: 1, Configure: hook.configure})
	cl, ctx := c.Client(), testContext(t)
	time.Sleep(5 * time.Second) // the sender begins with what happens from now on
	for round := range 2 {
		w, err := drill.NewWorkload(drill.Config{Addresses: []string{c.Server(0).Addr()}, Groups: 1, Clients: 1, Operations: 20, Options: client.Options{Dialer: c.net.dial}})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if _, err := w.Run(ctx); err != nil {
			t.Fatal(err)
		}
		mustInit(t, cl, drill.DefaultSpec, "of-another-drill")
		step(t, cl, "of-another-drill", "wrong", "s1")
		time.Sleep(2 * time.Second)
		if err := w.Clean(ctx); err != nil {
			t.Fatal(err)
		}
		if err := w.Teardown(ctx); err == nil || !strings.Contains(err.Error(), "of-another-drill") {
			t.Fatalf("round %d: with an instance: %v", round, err)
		}
		if _, err := cl.Delete(ctx, "of-another-drill"); err != nil {
			t.Fatal(err)
		}
		if err := w.Teardown(ctx); err != nil {
			t.Fatal(err)
		}
		if left, err := cl.ListSpecifications(ctx); err != nil || len(left.GetSpecifications()) > 0 {
			t.Errorf("round %d has left %v, %v", round, left, err)
		}
	}
	if events := hook.received(); len(events) > 0 {
		t.Errorf("the receiver got %+v", events)
	}
	for name, n := range c.Server(0).Node().Workflows() {
		if n.Activity != (judge.Activity{}) {
			t.Errorf("the metrics of %q have %+v", name, n)
		}
	}
}

// TestDeletedSpecificationIsQuiet: a deletion drops the messages that wait. What its instances do afterwards is told.
func TestDeletedSpecificationIsQuiet(t *testing.T) { inBubble(t, testDeletedSpecificationIsQuiet) }

func testDeletedSpecificationIsQuiet(t *testing.T) {
	hook := receiver{status: http.StatusServiceUnavailable}
	c := Start(t, Options{Nodes: 1, Shards: 1, Configure: hook.configure})
	cl := c.Client()
	sealedPingPong(t, cl, "walk")
	time.Sleep(5 * time.Second)
	mustInit(t, cl, "walk", "waits")
	mustInit(t, cl, "walk", "goes-on")
	step(t, cl, "waits", "hop", "right")
	time.Sleep(2 * time.Second)
	if _, err := cl.DeleteSpecification(testContext(t), "walk"); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second)
	hook.answer(0)
	if _, err := cl.Delete(testContext(t), "walk-teacher"); err != nil {
		t.Fatal(err)
	}
	sealedPingPong(t, cl, "walk")
	step(t, cl, "goes-on", "skip", "right")
	mustInit(t, cl, "walk", "new")
	step(t, cl, "new", "jump", "right")
	time.Sleep(15 * time.Second)
	if events := hook.received(); len(events) != 2 || events[0].Data.Instance != "goes-on" || events[1].Data.Instance != "new" {
		t.Errorf("the receiver got %+v", events)
	}
}

func TestFollowerLearnsHowFarItsLeaderIs(t *testing.T) {
	inBubble(t, testFollowerLearnsHowFarItsLeaderIs)
}

func testFollowerLearnsHowFarItsLeaderIs(t *testing.T) {
	c := Start(t, Options{Shards: 1})
	cl := c.Client()
	sealedPingPong(t, cl, "walk")
	follower := c.Server((c.Leader(0, 1) + 1) % 3).Node()
	before := follower.LeadersApplied(testContext(t))[1]
	mustInit(t, cl, "walk", "a")
	if after := follower.LeadersApplied(testContext(t))[1]; before == 0 || after <= before {
		t.Errorf("the leader is at %d, and after a step at %d", before, after)
	}
}

func TestAKnownDeviationIsQuietUntilItsTimeIsOver(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var hook receiver
		cl := Start(t, Options{Nodes: 1, Shards: 1, Configure: hook.configure}).Client()
		sealedPingPong(t, cl, "walk")
		time.Sleep(5 * time.Second)
		hop := func(id string, told int) {
			t.Helper()
			mustInit(t, cl, "walk", id)
			step(t, cl, id, "hop", "right")
			time.Sleep(70 * time.Second) // more than the interval of messages
			if events := hook.received(); len(events) != told {
				t.Fatalf("after %s, the receiver has %+v", id, events)
			}
		}
		hop("first", 1)
		known := &spexv1.MarkDeviationsRequest{Ids: []string{hook.received()[0].Data.Deviation}, State: "known", Owner: "o", Note: "n", Until: timestamppb.New(time.Now().Add(time.Minute))}
		for _, changes := range []bool{true, false} {
			if resp, err := cl.MarkDeviations(testContext(t), known); err != nil || resp.GetChanged() != changes {
				t.Fatalf("%v, %v", resp, err)
			}
		}
		hop("while-known", 1)
		hop("afterwards", 2)
	})
}
