package webhook

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/webhook/digest"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// dropping is a cluster whose clients drop a step between any two readings of its list.
type dropping struct {
	Cluster
	undecided
	dropped atomic.Uint64
}

func (d *dropping) ListNamespaces(context.Context, *spexv1.ListNamespacesRequest) (*spexv1.ListNamespacesResponse, error) {
	return &spexv1.ListNamespacesResponse{WithoutSpecs: []string{"shop"}}, nil
}

func (d *dropping) ListDeviations(_ context.Context, _ *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	n := d.dropped.Add(1)
	spots := []*spexv1.BlindSpot{
		{Id: "abc", Kind: triage.Dropped, Count: n, Text: "Clients have dropped steps."}, {Id: "def", Kind: triage.Pending, Count: n},
	}
	for _, spot := range spots {
		triage.Describe(spot)
	}
	return &spexv1.ListDeviationsResponse{BlindSpots: spots}, nil
}

// digestOfAMinute returns a digest with the losses of the first minute.
func (d *dropping) digestOfAMinute(t *testing.T) *digest.Digest {
	cfg := Config{URL: "http://receiver.test", Every: time.Hour, Decisions: d}
	w := session{Sender: New(cfg, Identity{}, slog.New(slog.DiscardHandler)), digest: digest.New(cfg.rules(), nil)}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute+time.Second)
	defer cancel()
	found := make(chan []digest.Loss, 10)
	w.watchLosses(ctx, d, found)
	close(found)
	for losses := range found {
		w.takeLosses(losses)
	}
	w.digest.Compose(time.Now())
	return w.digest
}

func TestDroppedStepsInEveryFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topics := (&dropping{}).digestOfAMinute(t).Waiting()
		if len(topics) != 1 {
			t.Fatalf("the topics are %v", topics)
		}
		for name, want := range map[string]string{
			CloudEvents: "spex.not_checked", Slack: "*Not everything was checked in the namespace shop*",
			Alertmanager: `"SpexStepsNotChecked","cluster":"","line":"abc"`,
		} {
			var f Origin
			body, err := f.Encode(name, f.About(topics[0]), time.Now())
			const text = "Clients have dropped steps. Send the missing steps. " +
				"Find the dropped steps in the logs of your services, and send them again. New: 3."
			for _, want := range []string{want, text, "spex deviations abc --namespace shop"} {
				if !strings.Contains(string(body.Data), want) {
					t.Errorf("%s lacks %s: %v", body.Data, want, err)
				}
			}
		}
	})
}
