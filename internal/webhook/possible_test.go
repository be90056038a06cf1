package webhook

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/webhook/digest"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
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
			titles = append(titles, new(Origin).About(topic).Title)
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

// listOf is a cluster whose list has only some blind spots.
type listOf struct {
	Cluster
	spots []*spexv1.BlindSpot
}

func (l listOf) ListDeviations(context.Context, *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	return &spexv1.ListDeviationsResponse{BlindSpots: l.spots}, nil
}

// An erasure does not reach every text of a topic, so the catalog must not keep the values of an instance there.
func TestAMessageHasTheNewestCaseAndTheTopicDoesNot(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	refund := &typesv1.PossibleDeviation{Title: `rule "covered" is broken`, Reason: "refused", Remedy: "Send it again."}
	for want, line := range map[string]*spexv1.BlindSpot{
		`Rule "covered" could not be checked 2 times. Change what you report. Send what`: {Kind: triage.RuleUnchecked, Rule: "covered"},
		"Its text. Send the missing steps. Send it again.":                               {Kind: triage.LacksStep, Possible: refund},
	} {
		line.Id, line.Spec, line.Count, line.Text, line.LastTime = "abc", "plan", 2, "Its text.", timestamppb.New(now)
		line.Example = &spexv1.Occurrence{Instance: "p", Explanation: "5023 <= 4017 is false."}
		cluster := listOf{spots: []*spexv1.BlindSpot{{Id: "other"}, line}}
		for _, spot := range cluster.spots {
			triage.Describe(spot)
		}
		d := digest.New(digest.Rules{Every: time.Hour}, nil)
		d.TakeLoss(digest.Loss{Namespace: "default", Line: line}, now)
		d.Compose(now)
		topic := d.Waiting()[0]
		m := new(Origin).About(topic)
		if !strings.HasPrefix(m.Text, want) || strings.Contains(topic.String(), "5023") {
			t.Errorf("the text is %q, want %q, from the topic %v", m.Text, want, topic)
		}
		s := New(Config{URL: "http://receiver.test", Decisions: undecided{}}, Identity{}, slog.New(slog.DiscardHandler))
		if got := s.diagnose(t.Context(), cluster, m); got != line.Example.Explanation {
			t.Errorf("%s: the diagnosis is %q", line.Kind, got)
		}
	}
}
