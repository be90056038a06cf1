package triage

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/report/settle"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestAGateWaitsForTheStepsThatWereHeldAtItsStart(t *testing.T) {
	ago := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(at(12).AsTime().Add(-d)) }
	begunAgo := func(d time.Duration) *spexv1.Settling { return &spexv1.Settling{AwaitThrough: ago(d - settle.Quiet)} }
	for name, c := range map[string]struct {
		settling         *spexv1.Settling
		held, settleTime time.Duration
		want             string
	}{
		"a list":                     {nil, time.Second, 0, "held"},
		"an alert":                   {settle.AwaitNone(), time.Second, 0, "held"},
		"the first request":          {&spexv1.Settling{}, time.Second, 0, "held unsettled"},
		"held for long":              {&spexv1.Settling{}, time.Minute, 0, "held"},
		"still held":                 {begunAgo(11 * time.Second), 12 * time.Second, 0, "held"},
		"services may be cut off":    {begunAgo(11 * time.Second), 12 * time.Second, 45 * time.Second, "held unsettled"},
		"others, in a busy system":   {begunAgo(11 * time.Second), time.Second, 0, ""},
		"by a shard with fast clock": {begunAgo(11 * time.Second), 9 * time.Second, 0, "held unsettled"},
	} {
		w := newWorld()
		w.req.Settling, w.SettleTime = c.settling, c.settleTime
		w.Checked = append(w.Checked, &spexv1.Checked{Held: 1, HeldSince: ago(0)}, &spexv1.Checked{Held: 1, HeldSince: ago(c.held)})
		var kinds []string
		for _, b := range w.list().BlindSpots {
			kinds = append(kinds, b.Kind)
		}
		if got := strings.Join(kinds, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
