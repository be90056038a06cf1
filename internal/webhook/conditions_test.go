package webhook

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/webhook/digest"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// listing is a cluster whose list has one line until a time.
type listing struct {
	dropping
	line  *spexv1.BlindSpot
	until time.Time
}

func (l *listing) ListDeviations(context.Context, *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	if time.Now().After(l.until) {
		return &spexv1.ListDeviationsResponse{}, nil
	}
	return &spexv1.ListDeviationsResponse{BlindSpots: []*spexv1.BlindSpot{l.line}}, nil
}

func TestWhatFailsTheGateIsToldOnceItHasSettled(t *testing.T) {
	const always = 1000 * time.Hour
	for name, c := range map[string]struct {
		line   *spexv1.BlindSpot
		lasts  time.Duration
		format string
		// want has the minutes of the messages in 26 hours.
		want []int
	}{
		"a killed ingest":         {line: &spexv1.BlindSpot{Kind: triage.SourceBehind, Source: "app"}, lasts: always, want: []int{5}},
		"a restarted ingest":      {line: &spexv1.BlindSpot{Kind: triage.SourceBehind, Source: "app"}, lasts: 4 * time.Minute},
		"an alert is renewed":     {line: &spexv1.BlindSpot{Kind: triage.LogAhead}, lasts: 150 * time.Minute, format: Alertmanager, want: []int{5, 65, 125}},
		"an outbox has its own":   {line: &spexv1.BlindSpot{Kind: triage.SourceBehind, Source: "outbox.shop"}, lasts: always},
		"a failover":              {line: &spexv1.BlindSpot{Kind: triage.ShardSilent, Count: 1}, lasts: time.Minute},
		"a rule that cannot fail": {line: &spexv1.BlindSpot{Kind: triage.RuleCannotFail}, lasts: always, want: []int{0}},
		"an older version":        {line: &spexv1.BlindSpot{Kind: triage.OlderVersion, Count: 7}, lasts: always, want: []int{5}},
		"a new specification":     {line: &spexv1.BlindSpot{Kind: triage.NoSteps}, lasts: 23 * time.Hour},
		"no step for a day":       {line: &spexv1.BlindSpot{Kind: triage.NoSteps}, lasts: always, want: []int{24 * 60}},
		"a note":                  {line: &spexv1.BlindSpot{Kind: triage.RuleNeverRan, Note: true}, lasts: always},
		"a busy cluster":          {line: &spexv1.BlindSpot{Kind: triage.Held, Count: 3}, lasts: always},
		"an impossible time":      {line: &spexv1.BlindSpot{Kind: triage.ImpossibleTime, Count: 1}, lasts: always, want: []int{0}},
		"an adoption":             {line: &spexv1.BlindSpot{Kind: triage.Adoption, Count: 30}, lasts: always, want: []int{0}},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			c.line.Id, c.line.Spec, c.line.Text = "abc", "order", "Something is not checked."
			c.line.LastTime = triage.Timestamp(begin.UnixNano())
			triage.Describe(c.line)
			cluster := &listing{line: c.line, until: begin.Add(c.lasts)}
			cfg := Config{URL: "http://receiver.test", Format: c.format, Every: time.Hour, Decisions: cluster}
			w := session{Sender: New(cfg, Identity{}, slog.New(slog.DiscardHandler)), digest: digest.New(cfg.rules(), nil)}
			ctx, cancel := context.WithTimeout(t.Context(), 26*time.Hour)
			defer cancel()
			found := make(chan []digest.Loss)
			go func() { defer close(found); w.watchLosses(ctx, cluster, found) }()
			var minutes []int
			for losses := range found {
				w.takeLosses(losses)
				w.digest.Compose(time.Now())
				for _, topic := range w.digest.Waiting() {
					m := new(Origin).About(topic)
					if m.Deviation != "abc" || !strings.Contains(m.Text, c.line.Advice) || strings.Contains(m.Text, "New:") == triage.IsCondition(c.line) {
						t.Errorf("%s: %+v", name, m)
					}
					minutes = append(minutes, int(time.Since(begin).Minutes()))
					w.digest.Settle(topic.GetMessage().GetNumber())
				}
			}
			if !slices.Equal(minutes, c.want) {
				t.Errorf("%s: messages in the minutes %v, want %v", name, minutes, c.want)
			}
		})
	}
}
