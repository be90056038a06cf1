package discover

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

type request = spexv1.TransitionRequest

var watchBegan = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)

func second(n int) *timestamppb.Timestamp {
	return timestamppb.New(watchBegan.Add(time.Duration(n) * time.Second))
}

func amount(n int) map[string]string { return map[string]string{"amount": fmt.Sprint(n)} }

// draftOf discovers order beside another specification. It returns the draft, and each proposal with its support and exceptions.
func draftOf(t *testing.T, steps []*request) (*mine.Draft, string) {
	t.Helper()
	return advisedDraftOf(t, Advice{}, steps)
}

func advisedDraftOf(t *testing.T, advice Advice, steps []*request) (*mine.Draft, string) {
	t.Helper()
	all := NewDiscoveries(&mapping.Mapping{}, []string{"other", "order"}, true)
	all[1].Advice = advice
	for _, step := range steps {
		if step.Spec = "order"; all.Look(source.Place{}, step) != nil {
			t.Fatal(step)
		}
	}
	d, err := all[1].Draft(t.Context(), watchBegan.AddDate(1, 0, 0), nil)
	if err != nil || all[0].Steps > 0 {
		t.Fatal(err, all[0].Steps)
	}
	if _, err := compile.Parse("order.yaml", d.Text); err != nil || len(d.Notes) > 0 {
		t.Fatal(err, d.Notes)
	}
	text := ""
	for _, r := range slices.Concat(d.Rules, d.Timeouts) {
		text += fmt.Sprintf("%s%s (%d)", r.Require, r.State, r.Support)
		for _, e := range r.Exceptions {
			text += " !" + e.Where()
		}
		text += "\n"
	}
	return d, text
}

func TestRulesFromExistingRows(t *testing.T) {
	var steps []*request
	for n := range 2100 {
		price, id := 20+n*37%400, fmt.Sprint("o", n)
		rows := []*typesv1.PastStep{{Action: "charge", Data: amount(price), Once: 1}, {Action: "refund", Data: amount(price / 2), Once: 2}}
		if n%3 == 0 {
			rows = append(rows, &typesv1.PastStep{Action: "refund", Data: amount(price - price/2), Once: 3})
		}
		switch n {
		case 9:
			rows[2].Data = amount(price)
		case 10:
			rows[0].Data = amount(price + 1)
		case 11:
			rows = append(rows, &typesv1.PastStep{Action: "charge", Data: amount(price), Once: 4})
		}
		// Each past comes in two parts. That of one instance never ends, and so says nothing.
		actions := []string{"charge", "refund"}
		steps = append(steps, &request{Id: id, ToState: "paid", Snapshot: true, Meta: amount(price), Past: &typesv1.Past{Actions: actions, Steps: rows[:1], More: true}},
			&request{Id: id, SkipUnknown: true, Past: &typesv1.Past{Actions: actions, Steps: rows[1:], Continues: true, More: n == 12}})
	}
	steps = append(steps, &request{Id: "o3", Action: "refund", Data: amount(1), Once: &typesv1.Once{Key: 9}, EventTime: second(1)})
	_, got := draftOf(t, steps)
	for _, want := range []string{
		"sum.refund.amount + data.amount <= meta.amount (2097) !o3 !o9 (existing rows)\n",
		"data.amount == meta.amount (2098) !o10 (existing rows)\n",
		"count.charge == 0 (2098) !o11 (existing rows)\n",
		"has(data.amount) && data.amount > 0 (2099)\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("want %s in\n%s", want, got)
		}
	}
	if strings.Contains(got, "count.charge > 0") {
		t.Errorf("rows have no order:\n%s", got)
	}
}

// Half of the instances were charged before the watch began.
func TestUnseenPastIsNoEvidence(t *testing.T) {
	steps := func(seen int) (steps []*request) {
		for n := range 100 {
			id, data := fmt.Sprint("o", n), amount(20+n*37%400)
			if n < seen {
				steps = append(steps, &request{Id: id, ToState: "new", Begins: true}, &request{Id: id, Action: "charge", ToState: "paid", Data: data})
			}
			steps = append(steps, &request{Id: id, Action: "refund", FromState: "paid", ToState: "refunded", Data: data, Adopt: true})
		}
		return steps
	}
	if _, got := draftOf(t, steps(50)); !strings.Contains(got, "data.amount == sum.charge.amount (50)\n") {
		t.Error(got)
	}
	if _, got := draftOf(t, steps(10)); strings.Contains(got, "sum.") {
		t.Error(got)
	}
}

func TestTimeoutsNeedALongEnoughWatch(t *testing.T) {
	steps := func(every, resting int) (steps []*request) {
		for n := range resting {
			steps = append(steps, &request{Id: fmt.Sprint("old", n), ToState: "new", Snapshot: true})
		}
		for n := range 50 {
			id := fmt.Sprint("o", n)
			steps = append(steps, &request{Id: id, ToState: "new", Begins: true, EventTime: second(n * every)})
			if n != 3 {
				steps = append(steps, &request{Id: id, ToState: "done", EventTime: second(n*every + 2)})
			} else { // what is deleted waits no more
				steps = append(steps, &request{Id: id, Forget: true, EventTime: second(n*every + 2)})
			}
		}
		return steps
	}
	for _, c := range []struct {
		every, resting int
		want           string
	}{{10, 0, "new (49)\n"}, {1, 0, ""}, {10, 20, ""}} {
		if d, got := draftOf(t, steps(c.every, c.resting)); got != c.want || d.Sureness != (mine.Sureness{Steps: 99}) {
			t.Errorf("%+v: %s, %v", c, got, d.Sureness)
		}
	}
}

func TestRowsThatAllHaveOneStateGiveASpecification(t *testing.T) {
	var steps []*request
	for n := range 40 {
		steps = append(steps, &request{Id: fmt.Sprint(n), ToState: "open", Snapshot: true})
	}
	if d, _ := draftOf(t, steps); !slices.Equal(d.Spec.States(), []string{"open"}) {
		t.Errorf("%s", d.Text)
	}
}
