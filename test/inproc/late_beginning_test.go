package inproc

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/server"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func refundable() *typesv1.Specification {
	return &typesv1.Specification{
		Name: "sale", FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION,
		Transitions: []*typesv1.Transition{{From: "open", Action: "pay", To: "paid"}},
		Stays:       []*typesv1.Stay{{Actions: []string{"refund"}}},
	}
}

func actionsOf(t testing.TB, cl *client.Client, id string) string {
	t.Helper()
	var actions []string
	for _, s := range history(t, cl, id)[1:] {
		actions = append(actions, s.GetAction())
	}
	return strings.Join(actions, " ")
}

func TestARecordWaitsWhileAnotherSourceIsBehind(t *testing.T) {
	inBubble(t, testARecordWaitsWhileAnotherSourceIsBehind)
}

func testARecordWaitsWhileAnotherSourceIsBehind(t *testing.T) {
	cl := Start(t, Options{Nodes: 1, Shards: 1}).Client()
	apply(t, cl, refundable())
	reach := func(source string) {
		t.Helper()
		_, err := cl.SetWatermark(testContext(t), &spexv1.SetWatermarkRequest{Source: source, Specs: []string{"sale"}, ReadUntil: timestamppb.Now()})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
	}
	var offset uint64
	read := func(source string, at time.Time, r *spexv1.TransitionRequest) *spexv1.StepResponse {
		t.Helper()
		offset++
		r.Spec, r.EventTime, r.Reading = "sale", timestamppb.New(at), &typesv1.Reading{First: true, Last: true, Mapping: 1}
		r.Position = &typesv1.Position{Source: source + "/log", Major: offset, Global: true}
		results, err := cl.TransitionBatch(testContext(t), []*spexv1.TransitionRequest{r})
		if err != nil || results[0].GetResponse() == nil {
			t.Fatal(results, err)
		}
		return results[0].GetResponse()
	}
	refund := func(id string, at time.Time) *spexv1.StepResponse {
		return read("refunds", at, &spexv1.TransitionRequest{Id: id, Action: "refund", Adopt: true})
	}
	unchecked := func(kind string) (n uint64) {
		list, err := cl.FindDeviations(testContext(t), &spexv1.ListDeviationsRequest{OnlyList: true})
		if err != nil || len(list.GetList()) > 0 {
			t.Fatal(list, err)
		}
		for _, b := range list.GetBlindSpots() {
			if b.GetKind() == kind {
				n += b.GetCount()
			}
		}
		return n
	}

	reach("refunds")
	if resp := refund("alone", time.Now()); resp.GetEffect() != client.EffectSkipped {
		t.Errorf("with a single source: %v", resp)
	}
	before := time.Now()
	reach("sales")
	if resp := refund("old", before.Add(-time.Second)); resp.GetEffect() != client.EffectSkipped {
		t.Errorf("while the other source is ahead: %v", resp)
	}

	// The source of the sales is stopped.
	begun := time.Now().Add(-time.Second)
	for _, id := range []string{"new", "never"} {
		if resp := refund(id, time.Now()); resp.GetHeld() == nil {
			t.Fatalf("while the other source is behind: %v", resp)
		}
	}
	time.Sleep(5 * time.Second)
	reach("refunds")
	read("sales", begun, &spexv1.TransitionRequest{Id: "new", ToState: "open", Begins: true})
	if got := actionsOf(t, cl, "new"); got != "refund" || unchecked(triage.Held) != 1 {
		t.Errorf("after the beginning the instance has %q, and %d steps are held", got, unchecked(triage.Held))
	}
	reach("sales")
	if held, skipped := unchecked(triage.Held), unchecked(triage.NeverBegun); held != 0 || skipped != 3 { // alone, old and never
		t.Errorf("once both sources have caught up, %d steps are held and %d skipped", held, skipped)
	}
}

// A program whose clock is ten minutes behind reports a payment, before another program has begun the sale.
func TestAnEarlyStepFromAWrongClock(t *testing.T) { inBubble(t, testAnEarlyStepFromAWrongClock) }

func testAnEarlyStepFromAWrongClock(t *testing.T) {
	const behind = 10 * time.Minute
	log := newRecorder()
	c := Start(t, Options{Nodes: 1, Shards: 1, Configure: func(node int, cfg *server.Config) {
		log.configure(node, cfg)
		cfg.Hooks.Now = func() time.Time { return time.Now().Add(behind) }
	}})
	first, second := c.Client(), c.Client()
	apply(t, first, refundable())
	paid := time.Now().Add(behind)
	if err := second.TransitionAsync(testContext(t), "a", "pay", ""); err != nil {
		t.Fatal(err)
	}
	time.Sleep(3 * time.Second)
	mustInit(t, first, "sale", "a", client.WithEventTime(time.Unix(paid.Unix()-1, 0)))
	if err := second.Flush(testContext(t)); err != nil || actionsOf(t, first, "a") != "pay" {
		t.Fatalf("the instance has %q: %v", actionsOf(t, first, "a"), err)
	}
	if off := history(t, first, "a")[1].GetEventTime().AsTime().Sub(paid); off.Abs() > time.Second {
		t.Errorf("the time of the payment is off by %v", off)
	}
	if !log.has(`clock="10m0s behind the cluster's"`) {
		t.Error("the log of the server does not name the clock")
	}
}

// Payments are read from one topic, and the sales that they belong to from another topic of the same mapping.
func TestAStepWaitsForTheOtherStreamsOfItsMapping(t *testing.T) {
	inBubble(t, testAStepWaitsForTheOtherStreamsOfItsMapping)
}

func testAStepWaitsForTheOtherStreamsOfItsMapping(t *testing.T) {
	cl := Start(t, Options{Nodes: 1, Shards: 1}).Client()
	definition := refundable()
	definition.Stays[0].Actions = []string{"refund", "note"}
	definition.Rules = []*typesv1.Rule{{Name: "noted", Actions: []string{"pay"}, Require: "count.note > 0"}}
	apply(t, cl, definition)
	reach := func(at *timestamppb.Timestamp) {
		t.Helper()
		mark := &spexv1.SetWatermarkRequest{Source: "shop", Specs: []string{"sale"}, ReadUntil: at}
		if _, err := cl.SetWatermark(testContext(t), mark); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second) // on the fake clock of the bubble: the timers look at the watermarks once a second
	}
	var offset uint64
	start := time.Now().Add(-time.Hour)
	read := func(topic string, after time.Duration, r *spexv1.TransitionRequest) *spexv1.StepResponse {
		t.Helper()
		offset++
		r.Spec, r.EventTime, r.SkipUnknown = "sale", timestamppb.New(start.Add(after)), !r.Begins
		r.Reading = &typesv1.Reading{First: true, Last: true, Mapping: 1, Database: 1, SeveralStreams: true}
		r.Position = &typesv1.Position{Source: "shop/" + topic, Major: offset, Global: true}
		results, err := cl.TransitionBatch(testContext(t), []*spexv1.TransitionRequest{r})
		if err != nil || results[0].GetResponse() == nil {
			t.Fatal(results, err)
		}
		return results[0].GetResponse()
	}
	instance := func(id string) *spexv1.Instance {
		t.Helper()
		resp, err := cl.Get(testContext(t), id)
		if err != nil {
			t.Fatal(err)
		}
		return resp.GetInstance()
	}

	reach(nil) // the mapping is catching up
	for _, id := range []string{"new", "old"} {
		if resp := read("notes", time.Minute, &spexv1.TransitionRequest{Id: id, Action: "note"}); resp.GetHeld() == nil {
			t.Fatalf("the note of %s does not wait: %v", id, resp)
		}
	}
	for i := range fsm.MaxHeldOfOne / 2 {
		read("notes", time.Duration(i+1)*time.Second, &spexv1.TransitionRequest{Id: "crowded", Action: "refund"})
	}
	resp := read("notes", time.Minute, &spexv1.TransitionRequest{Id: "crowded", Action: "note"})
	if resp.GetEffect() != client.EffectSkipped {
		t.Fatalf("a step for which there is no room is not skipped: %v", resp)
	}
	for _, id := range []string{"new", "crowded", "faulty"} {
		read("sales", 0, &spexv1.TransitionRequest{Id: id, ToState: "open", Begins: true})
		read("sales", 2*time.Minute, &spexv1.TransitionRequest{Id: id, Action: "pay"})
	}
	reach(timestamppb.Now())

	verdicts := map[string]string{"new": client.ConformanceOK, "crowded": client.ConformanceUnchecked, "faulty": client.ConformanceForbidden}
	for id, want := range verdicts {
		in := instance(id)
		if in.GetConformance() != want || (len(in.GetNotChecked().GetReasons()) > 0) != (id == "crowded") {
			t.Errorf("%s is %s, and not checked for %v", id, in.GetConformance(), in.GetNotChecked())
		}
	}
	list, err := cl.FindDeviations(testContext(t), &spexv1.ListDeviationsRequest{OnlyList: true})
	if err != nil || slices.ContainsFunc(list.GetBlindSpots(), func(b *spexv1.BlindSpot) bool { return b.GetKind() == triage.Held }) {
		t.Errorf("a step still waits, although the mapping has caught up: %v, %v", list.GetBlindSpots(), err)
	}
}
