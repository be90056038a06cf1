package catalog

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func askReviews(a args, m *Catalog) {
	s := a.Scenario
	if a.Word(0) == "review" {
		for _, t := range a.Transitions("t") {
			t := machine.TransitionOf(machinetest.Initialisation(t))
			r, found := m.Review(a.Spec(1), t)
			s.Printf("%s: found=%t accepted=%t by %q (%q) for %q, deviated=%t%s", t, found, r.Accepted, r.Owner, r.Principal, r.Reason, m.Deviated(a.Spec(1), t), until(r.ExpiresAt))
		}
		return
	}
	events, st, _ := m.ModelHistory(a.Spec(1))
	next := ""
	if !st.NextExpiry.IsZero() {
		next = fmt.Sprintf(", next end +%s", st.NextExpiry.Sub(base))
	}
	s.Printf("%d events%s", len(events), next)
	for _, e := range events {
		kind := strings.ToLower(strings.TrimPrefix(e.GetKind().String(), "MODEL_EVENT_KIND_"))
		from := ""
		if e.GetFirstTime() != 0 {
			from = fmt.Sprintf("+%s to ", time.Duration(e.GetFirstTime()-base.UnixNano()))
		}
		var list []string
		for _, t := range e.GetTransitions() {
			list = append(list, machine.TransitionOf(t).String())
		}
		s.Printf("  %s+%s %s v%d rev %d +%d -%d %q %q %q%s %v", from, time.Duration(e.GetTime()-base.UnixNano()), kind, e.GetVersion(), e.GetModeRevision(), e.GetAdded(), e.GetRemoved(),
			e.GetPrincipal(), e.GetOwner(), e.GetReason(), until(nanosToTime(e.GetExpiresAt())), list)
	}
}

func nanosToTime(n int64) time.Time {
	if n == 0 {
		return time.Time{}
	}
	return time.Unix(0, n)
}

func until(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return fmt.Sprintf(" until +%s", t.Sub(base))
}

// checkCounts compares the computed fields of a model with the data from which they follow, and the reviews
// with the content of the model.
func checkCounts(rt *rapid.T, c *Catalog) {
	c.models.Scan(func(m *specVersionModel) bool {
		unreviewed, next := m.unreviewed, m.nextExpiry
		m.recount()
		if unreviewed != m.unreviewed || next != m.nextExpiry {
			rt.Fatalf("%v: %d unreviewed and the next end %d, a recount gives %d and %d", m.key, unreviewed, next, m.unreviewed, m.nextExpiry)
		}
		if len(m.history) > MaxModelEvents {
			rt.Fatalf("%v: %d events", m.key, len(m.history))
		}
		m.reviews.Scan(func(r *transitionReview) bool {
			if _, known := m.content.Get(r.transition); known != r.accepted {
				rt.Fatalf("%v: %v accepted=%t, the model has it: %t", m.key, r.transition, r.accepted, known)
			}
			return true
		})
		m.deviations.Scan(func(d *machine.DeviationStats) bool {
			if _, known := m.content.Get(d.T); known {
				rt.Fatalf("%v: the model has the deviation %v", m.key, d.T)
			}
			return true
		})
		return true
	})
}

// TestModelHistoryIsBounded: the oldest events are dropped, and an older snapshot keeps the events that it had.
func TestModelHistoryIsBounded(t *testing.T) {
	l, c := newFormed(t, 1)
	accept := func(i int) {
		l.Do(&statev1.Command{Kind: &statev1.Command_AcceptDeviations{AcceptDeviations: &statev1.AcceptDeviations{
			Spec: orderKey.Proto(), Owner: "o", Reason: machinetest.Numbered("reason ", i), Transitions: []*typesv1.Transition{{From: "s", Action: machinetest.Numbered("a", i), To: "t"}},
		}}})
	}
	for i := range MaxModelEvents - 1 {
		accept(i)
	}
	pin := c.Snapshot()
	defer pin.Release()
	before := machinetest.Dump(t, c)
	for i := range 7 {
		accept(MaxModelEvents - 1 + i)
	}
	events, st, _ := c.ModelHistory(orderKey)
	if len(events) != MaxModelEvents || events[0].GetReason() != "reason 6" || events[MaxModelEvents-1].GetReason() != machinetest.Numbered("reason ", MaxModelEvents+5) {
		t.Errorf("%d events from %q to %q", len(events), events[0].GetReason(), events[len(events)-1].GetReason())
	}
	if st.Transitions != MaxModelEvents+6 {
		t.Errorf("%d transitions", st.Transitions)
	}
	var b strings.Builder
	if _, err := pin.WriteTo(&b); err != nil || b.String() != string(before) {
		t.Errorf("the pinned snapshot changed (%v)", err)
	}
}

// TestReviewLimits: a review beyond a limit is refused as a whole.
func TestReviewLimits(t *testing.T) {
	long.InGate(t)
	l, c := newFormed(t, 1)
	many := func(n int, prefix string) (list []*typesv1.Transition) {
		for i := range n {
			list = append(list, &typesv1.Transition{From: "s", Action: machinetest.Numbered(prefix, i), To: "t"})
		}
		return list
	}
	for name, test := range map[string]struct {
		review *statev1.RejectDeviations
		want   typesv1.Reason
	}{
		"none":     {&statev1.RejectDeviations{Owner: "o", Reason: "r"}, typesv1.Reason_REASON_INVALID_ARGUMENT},
		"too many": {&statev1.RejectDeviations{Owner: "o", Reason: "r", Transitions: many(MaxReviewed+1, "a")}, typesv1.Reason_REASON_LIMIT_EXCEEDED},
		"owner":    {&statev1.RejectDeviations{Owner: strings.Repeat("o", MaxOwnerBytes+1), Reason: "r", Transitions: many(1, "a")}, typesv1.Reason_REASON_LIMIT_EXCEEDED},
		"reason":   {&statev1.RejectDeviations{Owner: "o", Reason: strings.Repeat("r", MaxReasonBytes+1), Transitions: many(1, "a")}, typesv1.Reason_REASON_LIMIT_EXCEEDED},
		"nobody":   {&statev1.RejectDeviations{Reason: "r", Transitions: many(1, "a")}, typesv1.Reason_REASON_INVALID_ARGUMENT},
	} {
		test.review.Spec = orderKey.Proto()
		if res := l.Entry(&statev1.Command{Kind: &statev1.Command_RejectDeviations{RejectDeviations: test.review}})[0]; refusal.ReasonOf(machinetest.AsErr(res)) != test.want {
			t.Errorf("%s: %s, want %s", name, describe(res), test.want)
		}
	}
	for i := 0; i < MaxReviews; i += MaxReviewed {
		if res := l.Entry(&statev1.Command{Kind: &statev1.Command_RejectDeviations{RejectDeviations: &statev1.RejectDeviations{
			Spec: orderKey.Proto(), Owner: "o", Reason: "r", Transitions: many(MaxReviewed, machinetest.Numbered("a", i)+"-"),
		}}})[0]; res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	res := l.Entry(&statev1.Command{Kind: &statev1.Command_RejectDeviations{RejectDeviations: &statev1.RejectDeviations{
		Spec: orderKey.Proto(), Owner: "o", Reason: "r", Transitions: many(1, "more"),
	}}})[0]
	if refusal.ReasonOf(machinetest.AsErr(res)) != typesv1.Reason_REASON_LIMIT_EXCEEDED || c.models.Len() != 1 {
		t.Errorf("one review too many: %s", describe(res))
	}
}
