package view

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// sourcePause is the pause between two looks at the sources.
const sourcePause = 250 * time.Millisecond

// A Finder is what AwaitSources needs of a *client.Client.
type Finder interface {
	FindDeviations(context.Context, *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error)
}

// AwaitSources returns when Spex has all steps that are now in the sources of a specification, or of the namespace if spec is empty.
// It does not wait for a source that has stopped, or for a mapping that is far behind: the list of deviations names those.
func AwaitSources(ctx context.Context, a *cli.App, c Finder, spec string) error {
	return awaitSources(ctx, a, c, spec, "")
}

// AwaitOutboxes is AwaitSources for the outboxes of the namespace alone. It suits a caller whose mappings have just ended.
func AwaitOutboxes(ctx context.Context, a *cli.App, c Finder) error {
	return awaitSources(ctx, a, c, "", settle.OutboxPrefix)
}

// awaitSources waits for the sources whose names have a prefix.
func awaitSources(ctx context.Context, a *cli.App, c Finder, spec, prefix string) error {
	req := &spexv1.ListDeviationsRequest{Spec: spec, Ids: []string{triage.NoID}, OnlyList: true, Limit: 1, Settling: &spexv1.Settling{OnlyTime: true}}
	var began *timestamppb.Timestamp
	for waited := time.Duration(0); ; waited += sourcePause {
		resp, err := c.FindDeviations(ctx, req)
		if err != nil {
			return err
		}
		behind := ""
		for _, b := range unsettled(resp) {
			if b.GetSource() == "" || !strings.HasPrefix(b.GetSource(), prefix) {
				continue
			}
			began = cmp.Or(began, b.GetLastTime())
			if b.GetSince().AsTime().Before(began.AsTime()) {
				behind = b.GetSource()
			}
		}
		switch {
		case behind == "":
			return nil
		case waited >= noteAfter && hasStoppedRelay(resp): // the rows of the others may wait for it, and it fails the gate
			return nil
		case len(resp.GetFailures()) > 0 && waited >= noteAfter:
			return &client.PartialError{Failures: resp.GetFailures()}
		case waited >= settle.Longest:
			return fmt.Errorf("the source %q still has steps after %s: look at its 'spex ingest', at open transactions, and at the clock of its database", behind, waited)
		case waited == noteAfter:
			a.Notef("waiting for the steps in the source %q", behind)
		}
		if err := signal.Sleep(ctx, sourcePause); err != nil {
			return err
		}
	}
}

// hasStoppedRelay reports whether a list names an outbox that is not on its way.
func hasStoppedRelay(resp *spexv1.ListDeviationsResponse) bool {
	return slices.ContainsFunc(resp.GetBlindSpots(), func(b *spexv1.BlindSpot) bool {
		same := func(moving *spexv1.BlindSpot) bool { return moving.GetSource() == b.GetSource() }
		return triage.IsUnreadOutbox(b) && !slices.ContainsFunc(unsettled(resp), same)
	})
}
