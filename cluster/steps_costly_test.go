package cluster

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/node/effort"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestTheStepsOfCostlyInstancesAreRoutedApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wallet := &spexv1.TransitionRequest{Id: "wallet"}
		meter := effort.NewMeter(slog.New(slog.DiscardHandler), func(time.Duration) {})
		meter.BeginEntry()
		time.Sleep(time.Second)
		meter.EndCommand(api.StepCommand(wallet, nil), "wallet", 1)

		steps := batch.Of(wallet, &spexv1.TransitionRequest{Id: "order"}, wallet, &spexv1.TransitionRequest{Id: "job"})
		for i, shard := range []uint32{1, 1, 1, 2} {
			steps[i].Shard = shard
		}
		var got []string
		for _, part := range routedTogether(steps, &replicaSet{open: map[uint32]*replica{1: {effort: meter}}}) {
			got = append(got, fmt.Sprint(len(part), " of ", part[0].Key().ID))
		}
		slices.Sort(got)
		if want := []string{"1 of job", "1 of order", "2 of wallet"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
