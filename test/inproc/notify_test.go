package inproc

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/tally"
	"github.com/spexio/spex/internal/webhook"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// receiver is who the nodes of a cluster notify. It answers within the process, so that it works in a bubble.
type receiver struct {
	mu sync.Mutex // guards all below
	// status is the answer to messages; 0 means 200.
	status int
	events []receivedEvent
}

type receivedEvent struct {
	ID, Type, Subject string
	Data              webhook.Message
	node              int
}

// from returns the way from a node to the receiver.
func (r *receiver) from(node int) http.RoundTripper {
	return roundTrip(func(req *http.Request) (*http.Response, error) {
		body, err := io.ReadAll(req.Body)
		if err != nil {
			return nil, err
		}
		e := receivedEvent{node: node}
		if err := json.Unmarshal(body, &e); err != nil {
			return nil, err
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		status := max(r.status, http.StatusOK)
		if r.status == 0 {
			status = http.StatusOK
			r.events = append(r.events, e)
		}
		return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("")), Request: req}, nil
	})
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(req *http.Request) (*http.Response, error) { return f(req) }

func (r *receiver) answer(status int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status = status
}

func (r *receiver) received() []receivedEvent {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]receivedEvent(nil), r.events...)
}

func (r *receiver) configure(node int, cfg *server.Config) {
	cfg.Notify = webhook.Config{
		URL: "http://receiver.test/hook", Format: webhook.CloudEvents, Every: time.Minute, Console: "http://console.test", Transport: r.from(node),
	}
}

// TestDeviationReachesTheReceiver: the one node that leads the catalog tells about a deviation, once for all instances,
// with what a person needs to look at it.
func TestDeviationReachesTheReceiver(t *testing.T) { inBubble(t, testDeviationReachesTheReceiver) }

func testDeviationReachesTheReceiver(t *testing.T) {
	var hook receiver
	c := Start(t, Options{Shards: 4, Configure: hook.configure})
	cl := c.Client()
	sealedPingPong(t, cl, "walk")
	time.Sleep(5 * time.Second) // the sender begins with what happens from now on
	for shard := range uint32(4) {
		id := inShard(t, 4, shard+1, "w", 0)
		mustInit(t, cl, "walk", id)
		step(t, cl, id, "hop", "right", asSecondStep)
	}
	Eventually(t, "a message", func() bool { return len(hook.received()) > 0 })
	time.Sleep(30 * time.Second)
	events := hook.received()
	if len(events) != 1 {
		t.Fatalf("%d messages about one deviation: %+v", len(events), events)
	}
	e := events[0]
	if e.Type != "com.github.spexio.spex.deviation" || e.Subject != "default/walk" || e.node != c.Leader(0, 0) {
		t.Errorf("got %+v, and node %d leads", e, c.Leader(0, 0))
	}
	if d := e.Data; d.Transition == nil || *d.Transition != (webhook.Transition{From: "left", Action: "hop", To: "right"}) || d.Count < 1 || d.Instance == "" ||
		d.Deviation == "" || d.Command != "spex deviations "+d.Deviation || d.Link != "http://console.test/#/deviations/"+d.Deviation {
		t.Errorf("the message is %+v", d)
	}
	time.Sleep(time.Minute)
	if events = hook.received(); len(events) != 2 || events[1].Data.Count != 4 || events[1].Data.Instances != 4 || events[1].ID == e.ID {
		t.Errorf("a minute later the messages are %+v", events)
	}
}

// TestNothingIsLostWithItsSender: a receiver that fails, and senders that are lost one after the other, delay messages.
// Each deviation is told, and one that is told twice has the same id.
func TestNothingIsLostWithItsSender(t *testing.T) { inBubble(t, testNothingIsLostWithItsSender) }

func testNothingIsLostWithItsSender(t *testing.T) {
	long.Only(t)
	var hook receiver
	c := Start(t, Options{Shards: 2, Configure: hook.configure})
	cl := c.Client()
	sealedPingPong(t, cl, "walk")
	time.Sleep(5 * time.Second)
	hook.answer(http.StatusInternalServerError)
	deviate := func(n int) {
		id := fmt.Sprint("w-", n)
		mustInit(t, cl, "walk", id)
		step(t, cl, id, fmt.Sprint("hop", n), "right")
	}
	const rounds = 3
	for n := range rounds {
		deviate(2 * n)
		time.Sleep(3 * time.Second) // the sender has tried it
		deviate(2*n + 1)
		leader := c.Leader(0, 0)
		c.Kill(leader)
		if n == rounds-1 {
			hook.answer(0)
		}
		c.Relaunch(leader)
		c.AwaitReady(leader)
	}
	told := map[string]string{}
	Eventually(t, "messages about all deviations", func() bool {
		for _, e := range hook.received() {
			action := e.Data.Transition.Action
			if id, again := told[action]; again && id != e.ID {
				t.Errorf("%s was told as %s and as %s", action, id, e.ID)
			}
			told[action] = e.ID
		}
		return len(told) == 2*rounds
	})
}

// TestNotificationsAreTried: each node sends its own test message, since any of them may have to send.
func TestNotificationsAreTried(t *testing.T) { inBubble(t, testNotificationsAreTried) }

func testNotificationsAreTried(t *testing.T) {
	var hook receiver
	c := Start(t, Options{Configure: func(node int, cfg *server.Config) {
		if node != 2 {
			hook.configure(node, cfg)
		}
	}})
	tests, err := c.Client(0).SendTestNotification(testContext(t), "")
	if err != nil || len(tests) != 3 {
		t.Fatalf("%v, %v", tests, err)
	}
	for _, r := range tests {
		if want := map[string]string{"n0": "receiver.test", "n1": "receiver.test", "n2": ""}[r.GetNodeName()]; r.GetReceiver() != want || r.GetError() != "" {
			t.Errorf("got %v, want the receiver %q", r, want)
		}
	}
	hook.answer(http.StatusForbidden)
	tests, err = c.Client(0).SendTestNotification(testContext(t), "n1")
	if err != nil || len(tests) != 1 || !strings.Contains(tests[0].GetError(), "403 Forbidden") {
		t.Errorf("%v, %v", tests, err)
	}
	if n := len(hook.received()); n != 2 {
		t.Errorf("%d test messages arrived", n)
	}
}

// impatientWalk is looked up, and holds steps for a second.
func impatientWalk() *typesv1.Specification {
	s := pingPong("walk")
	s.FirstModel, s.CauseTimeout = typesv1.FirstModel_FIRST_MODEL_SPECIFICATION, durationpb.New(time.Second)
	s.Transitions = append(s.Transitions, &typesv1.Transition{From: "left", Action: "toss", To: "left"}, &typesv1.Transition{From: "left", Action: "toss", To: "right"})
	return s
}

// Consequences count under their origin, unless that was accepted. Lost steps are notified as not checked, and times are event times.
func TestMessagesBlameTheRightStep(t *testing.T) { inBubble(t, testMessagesBlameTheRightStep) }

func testMessagesBlameTheRightStep(t *testing.T) {
	var hook receiver
	cl := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1, Configure: hook.configure}).Client()
	apply(t, cl, impatientWalk())
	for _, id := range []string{"a", "b", "c", "d"} {
		mustInit(t, cl, "walk", id)
	}
	if _, err := cl.AcceptDeviations(testContext(t), client.Acceptance{Force: true, Review: client.Review{
		Spec: "walk", Transitions: []*typesv1.Transition{{From: "left", Action: "sit", To: "bench"}}, Owner: "ann", Reason: "tired",
	}}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(5 * time.Second)
	early, late := time.Now().AddDate(-2, 0, 0), time.Now().AddDate(-1, 0, 0)
	origin := step(t, cl, "a", "hop", "ditch", client.WithEventTime(late))
	step(t, cl, "b", "hop", "ditch", client.WithEventTime(early))
	step(t, cl, "b", "crawl", "left", client.WithEventTime(early))
	step(t, cl, "c", "sit", "bench")
	step(t, cl, "c", "nap", "left")
	step(t, cl, "d", "toss", "", client.WithAfter("never"))
	step(t, cl, "nobody", "ping", "right", client.WithAfter("never"))
	got := map[string]webhook.Message{}
	time.Sleep(11 * time.Minute) // a step without an instance is held for the default time
	for _, e := range hook.received() {
		got[e.Data.Title] = e.Data
	}
	if m := got["walk: deviation left --[hop]-> ditch"]; m.Count != 3 || m.Consequences != 1 || m.Conformance != "forbidden" || m.Explanation != origin.GetExplanation() ||
		!m.Since.Equal(early) || !m.Last.Equal(late) || m.Instance != "a" {
		t.Errorf("the origin has the message %+v", m)
	}
	if m := got["walk: deviation bench --[nap]-> left"]; m.Count != 1 || m.Explanation == "" {
		t.Fatalf("want a message for nap, got %+v", got)
	}
	for _, text := range []string{"that other steps named as causes", "lacked a state", "whose beginnings it lacks"} {
		tells := func(e receivedEvent) bool { return strings.Contains(e.Data.Text, text) }
		if !slices.ContainsFunc(hook.received(), tells) {
			t.Errorf("no message says %q: %+v", text, got)
		}
	}
}

// The counts of all nodes add up to each step once, and a restart neither counts the log again nor forgets the last step.
func TestNodesCountEachStepOnce(t *testing.T) { inBubble(t, testNodesCountEachStepOnce) }

func testNodesCountEachStepOnce(t *testing.T) {
	long.Only(t)
	c := Start(t, Options{Shards: 2})
	cl, s, name := c.Client(), impatientWalk(), tally.Spec{Namespace: "default", Name: "walk"}
	s.TransitionTimeout = durationpb.New(5 * time.Second)
	check := func(when string, want judge.Activity, last int64) {
		t.Helper()
		time.Sleep(10 * time.Second)
		var sum judge.Activity
		for node := range 3 {
			n, ok := c.Server(node).Node().Workflows()[name]
			if !ok || n.LastStep != last {
				t.Errorf("%s: node %d has %+v, %t, want the last step at %d", when, node, n, ok, last)
			}
			sum = judge.Activity{OK: sum.OK + n.OK, Forbidden: sum.Forbidden + n.Forbidden, Timeouts: sum.Timeouts + n.Timeouts, Held: sum.Held + n.Held, Lost: sum.Lost + n.Lost}
		}
		if sum != want {
			t.Errorf("%s: counted %+v, want %+v", when, sum, want)
		}
	}
	apply(t, cl, s)
	check("before any step", judge.Activity{}, 0)
	mustInit(t, cl, "walk", "a")
	time.Sleep(6 * time.Second) // a step that is lost before the timeout would explain it
	step(t, cl, "a", "toss", "", client.WithAfter("never"))
	check("a lost step", judge.Activity{OK: 1, Timeouts: 1, Held: 1, Lost: 1}, history(t, cl, "a")[0].GetTime().AsTime().UnixNano())
	for range 2 {
		step(t, cl, "a", "hop", "right", client.WithRequestID("twice"))
	}
	last := history(t, cl, "a")[1].GetTime().AsTime().UnixNano()
	check("a forbidden step", judge.Activity{OK: 1, Forbidden: 1, Timeouts: 2, Held: 1, Lost: 1}, last)
	for node := range 3 {
		c.Kill(node)
		c.Relaunch(node)
		c.AwaitReady(node)
	}
	check("after restarts", judge.Activity{}, last)
	if _, err := c.Client(0).DeleteSpecification(testContext(t), "walk"); err != nil {
		t.Fatal(err)
	}
	if n, ok := c.Server(0).Node().Workflows()[name]; ok {
		t.Errorf("a deleted specification has %+v", n)
	}
	apply(t, c.Client(0), s)
	check("applied again", judge.Activity{}, 0)
}

// An acknowledged version is the one with which every node begins instances. A silent node delays the call only briefly.
func TestEveryNodeBeginsInTheAppliedVersion(t *testing.T) {
	inBubble(t, testEveryNodeBeginsInTheAppliedVersion)
}

func testEveryNodeBeginsInTheAppliedVersion(t *testing.T) {
	c := Start(t, Options{Shards: 1})
	leader, s := c.Leader(0, 0), impatientWalk()
	change := func() uint64 {
		s.Transitions = append(s.Transitions, &typesv1.Transition{From: "left", Action: fmt.Sprint("a", len(s.Transitions)), To: "right"})
		resp, err := c.Server(leader).Node().ApplySpecification(testContext(t), "default", s, nil)
		if err != nil {
			t.Fatal(err)
		}
		return resp.GetVersion()
	}
	for i := range 12 {
		version, id := change(), fmt.Sprint("w", i)
		resp, err := c.Server(i%3).Node().InitInstance(testContext(t), &spexv1.InitInstanceRequest{Namespace: "default", Spec: "walk", Id: id, RequestId: id})
		if err != nil || resp.GetSpecVersion() != version {
			t.Errorf("node %d began in version %d, want %d: %v", i%3, resp.GetSpecVersion(), version, err)
		}
	}
	follower := (leader + 1) % 3
	if follower == c.Leader(0, 1) { // to move instances, the call would wait for the shard's next leader
		follower = (leader + 2) % 3
	}
	c.Silence(follower)
	defer c.Heal()
	within(t, 2*time.Second, "a change while a node is silent", func() { change() })
}
