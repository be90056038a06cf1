package triage

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestEveryNameHasARowWithOneSentenceOfAdvice(t *testing.T) {
	oneSentence := regexp.MustCompile(`^[A-Z]([^.]|\.\S)*\.$`)
	for key, g := range guides {
		name, special, _ := strings.Cut(key, " ")
		var spots []*spexv1.BlindSpot
		if g.title != "" {
			b := &spexv1.BlindSpot{Kind: name, Rule: "covered", Source: "db", Reporter: "source db"}
			specialGuide(name, special).describe(b)
			spots = append(spots, b)
		}
		if special == "" && (g.title == "" || missingstep.IsReason(name)) {
			fault := &typesv1.PossibleDeviation{Kind: ledger.Broken, Rule: "covered", Reason: name}
			b := &spexv1.BlindSpot{Kind: LacksStep, Possible: possible.InWords("order", fault)}
			identify(b)
			spots = append(spots, b)
		}
		for _, b := range spots {
			if b.Task != TaskOf(name) || Heading(b.Task) == "" || b.Group == "" || strings.Contains(b.Title, "{") {
				t.Errorf("%s: %v", key, b)
			}
			if !oneSentence.MatchString(b.Advice) || !strings.HasPrefix(b.Remedy, b.Advice) {
				t.Errorf("%s has the advice %q and the remedy %q", key, b.Advice, b.Remedy)
			}
		}
	}
}

func TestSinceWhenStepsAreRefused(t *testing.T) {
	key := ledger.OutcomeKey("shop", "order", "services", ledger.Refused(typesv1.Reason_REASON_LIMIT_EXCEEDED))
	one := &ledger.Entry{Key: key, Count: 1, Last: nanos(at(7))}
	recent := []*statev1.ReportRecord{{Time: nanos(at(9))}, {Time: nanos(at(5))}}
	two := &ledger.Entry{Key: key, Count: 2, Last: nanos(at(9)), Recent: recent}
	many := &ledger.Entry{Key: key, Count: 50, Last: nanos(at(9)), Recent: recent}
	for name, c := range map[string]struct {
		shards []*ledger.Entry
		want   int64
	}{
		"one step":                  {[]*ledger.Entry{one}, nanos(at(7))},
		"the oldest of two shards":  {[]*ledger.Entry{one, two}, nanos(at(5))},
		"a shard has forgotten it":  {[]*ledger.Entry{one, many}, 0},
		"that shard responds first": {[]*ledger.Entry{many, one}, 0},
	} {
		w := newWorld()
		for _, e := range c.shards {
			w.BlindSpots = append(w.BlindSpots, OutcomePart(e, time.Time{}))
		}
		b := w.list().BlindSpots[0]
		if nanos(b.FirstTime) != c.want || b.Title != "steps from services were refused: limit exceeded" {
			t.Errorf("%s: %v", name, b)
		}
	}
}

func TestASourceThatWaitsGivesItsOwnAdvice(t *testing.T) {
	w := newWorld()
	w.Watermarks = []*statev1.Watermark{{Spec: "order", Source: "db", Time: nanos(at(12)), Until: nanos(at(11)), WaitsFor: "free the slot"}}
	if b := w.list().BlindSpots[0]; b.Advice != "The source says: free the slot." || nanos(b.FirstTime) != nanos(at(11)) {
		t.Error(b)
	}
}
