package instance

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// eventTimeFlag is --event-time, which says when a typed step happened.
//
// Without the flag the step happens now, and its shard dates it (provenance.Typed). A time from this machine would differ between a step
// and its repetition, could be wrong, and would make two commands in a row look like a race between two processes.
type eventTimeFlag struct{ text string }

func (f *eventTimeFlag) register(cmd *cobra.Command, meaning string) {
	const forms = ": a `time` such as 2026-12-01T18:00:00Z, or how long ago, such as 90m (default: now)"
	cmd.Flags().StringVar(&f.text, "event-time", "", meaning+forms)
}

// report sends a step with the time of the flag, and shows the answer.
func (f *eventTimeFlag) report(ctx context.Context, a *cli.App, id, action, state string, opts []client.StepOption) error {
	given, err := view.ParsePast(f.text, a.Now(), 0)
	if err != nil {
		return cli.Usagef("--event-time: %v", err)
	}
	if given == nil {
		ctx = protocol.WithProcess(ctx, provenance.Typed)
	}
	return reportStep(ctx, a, func(c *client.Client) (*spexv1.StepResponse, error) {
		if given != nil {
			at, err := f.byClusterClock(ctx, a, c)
			if err != nil {
				return nil, err
			}
			opts = append(opts, client.WithEventTime(at))
		}
		return c.Transition(ctx, id, action, state, opts...)
	})
}

// byClusterClock returns the time of the flag. A duration counts back from the present time of the cluster.
func (f *eventTimeFlag) byClusterClock(ctx context.Context, a *cli.App, c *client.Client) (time.Time, error) {
	clock, err := view.ClusterClock(ctx, a, c)
	if err != nil {
		return time.Time{}, err
	}
	now := clock()
	given, err := view.ParsePast(f.text, now, 0)
	if err != nil {
		return time.Time{}, err
	}
	at := given.AsTime()
	if at.Unix() <= 0 || at.After(now.Add(time.Duration(rules.Skew))) {
		const problem = "--event-time %s is not between 1970 and now, which is %s in the cluster: check the date and the time zone"
		return time.Time{}, cli.Usagef(problem, f.text, now.UTC().Format(time.RFC3339))
	}
	return at, nil
}
