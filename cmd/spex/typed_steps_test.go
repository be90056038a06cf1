package main

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const typedPlan = `name: plan
model: specification
transitions: [[active, charge, active], [active, cancel, cancelled]]
`

const typedLoan = `name: loan
model: specification
transitions: [[new, lend, lent], [lent, return, returned]]
rules: [{name: back, action: lend, expect: return, within: 1h}]
`

// typedSession returns a session whose own clock is decades behind the cluster's, and a client for the steps of a service.
func typedSession(t *testing.T) (session, *client.Client) {
	s := presentSession(t)
	s.sh.ticks.Store(0)
	s.write("plan.yaml", typedPlan)
	s.write("loan.yaml", typedLoan)
	s.says("spec apply plan.yaml loan.yaml", 0)
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.sh.env["SPEX_ADDR"]}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return s, c
}

func TestATypedStepHappensNow(t *testing.T) {
	s, c := typedSession(t)
	for _, tt := range []struct{ id, queued, typed, want string }{
		{"correct", "charge", "cancel", "conformance ok"},
		{"faulty", "cancel", "charge", "conformance forbidden"},
	} {
		if _, err := c.Init(t.Context(), "plan", tt.id, client.WithEventTime(serverEpoch.Add(-time.Hour))); err != nil {
			t.Fatal(err)
		}
		s.says("instance transition "+tt.id+" "+tt.typed+" --request-id r", 0)
		s.says("instance transition "+tt.id+" "+tt.typed+" --request-id r", 0, "already recorded")
		if _, err := c.Transition(t.Context(), tt.id, tt.queued, "", client.WithEventTime(serverEpoch.Add(-time.Minute))); err != nil {
			t.Errorf("the queued %s: %v", tt.queued, err)
		}
		s.says("instance get "+tt.id, 0, tt.want, "!unchecked")
	}

	// The present time would make the deadlines of an old event log pass.
	old := timestamppb.New(serverEpoch.AddDate(-1, 0, 0))
	begin := &spexv1.TransitionRequest{Id: "old", Spec: "loan", Begins: true, Action: "lend", EventClock: true, EventTime: old}
	if _, err := c.TransitionBatch(t.Context(), []*spexv1.TransitionRequest{begin}); err != nil {
		t.Fatal(err)
	}
	s.says("instance transition old return", 0)
	s.says("deviations", 0, "1 deviation in", "!overdue")
}

func TestATypedStepOfThePast(t *testing.T) {
	s, _ := typedSession(t)
	s.says("instance init plan p", 0)
	s.says("instance transition p cancel", 0)
	s.says("instance transition p charge --event-time 90m", 0, "arrived late")
	s.says("instance transition p charge --event-time "+serverEpoch.Add(-time.Hour).Format(time.RFC3339), 0, "arrived late")
	s.says("instance transition p charge --event-time "+serverEpoch.Add(time.Hour).Format(time.RFC3339), 2, "time zone")
	s.says("instance transition p charge --event-time 0001-01-01", 2, "1970")
	s.says("instance transition p charge --event-time noon", 2, "neither a duration")
	s.says("deviations --fail-on-deviation --fail-on-unchecked --spec plan", 0)

	s.says("instance adopt loan l lent --event-time 3h", 0)
	s.says("instance transition l return --event-time 90m", 0)
	s.says("deviations --fail-on-deviation --spec loan", 1, `"back" is overdue`)
}

// A step whose time Spex cannot keep may have met a deadline, whenever it arrives.
func TestARefusedStepWithAnImpossibleTimeHasNone(t *testing.T) {
	s, c := typedSession(t)
	s.says("instance init loan l", 0)
	s.says("instance transition l lend --event-time 3h", 0)
	impossible := client.WithEventTime(serverEpoch.AddDate(5000, 0, 0))
	if _, err := c.Transition(t.Context(), "l", "return", "", client.WithRequestID("r"), impossible); err == nil {
		t.Fatal("the step is not refused")
	}
	s.says("deviations --fail-on-deviation --spec loan", 1, "No deviations", "1 possible deviation; 1 step refused")
	s.says("instance transition l return --request-id r --event-time 90m", 0)
	s.says("deviations --fail-on-deviation --spec loan", 1, `"back" is overdue`)
}
