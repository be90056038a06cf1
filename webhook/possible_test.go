package webhook

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/verdict/triage"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/webhook/digest"
	"github.com/spexio/spex/webhook/format"
)

// titlesOfADay returns the titles of the messages about a possible deviation that gets an instance every ten minutes, and is back
// after a mark at noon.
func titlesOfADay(rules digest.Rules) (titles []string) {
	d, midnight := digest.New(rules, nil), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	noon := midnight.Add(12 * time.Hour)
	line := &spexv1.BlindSpot{Id: "abc", Spec: "plan", Possible: &typesv1.PossibleDeviation{Title: "cancelled --[charge]-> cancelled"}}
	for now := midnight; now.Day() == 1; now = now.Add(10 * time.Minute) {
		line.Count++
		line.LastTime = timestamppb.New(now)
		if now.After(noon) {
			line.State, line.Triage = triage.Back, &spexv1.Triage{Time: timestamppb.New(noon)}
		}
		d.TakeLoss(digest.Loss{Namespace: "default", Line: line, Added: 1}, now)
		d.Compose(now)
		for _, topic := range d.Waiting() {
			titles = append(titles, new(format.Sender).About(topic).Title)
			d.Settle(topic.GetMessage().GetNumber())
		}
	}
	return titles
}

func TestAPossibleDeviationIsToldOnceByItsName(t *testing.T) {
	const title = "plan: possible deviation cancelled --[charge]-> cancelled"
	got := strings.Join(titlesOfADay(digest.Rules{Every: time.Hour}), "\n")
	if want := title + "\nBack after it was fixed: " + title; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if alerts := titlesOfADay(digest.Rules{Every: time.Hour, Resolves: true}); len(alerts) < 24 {
		t.Errorf("an alert is renewed only %d times a day, so it would end", len(alerts))
	}
}
