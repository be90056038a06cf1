package view

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/text/wording"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MaxModelEvents is the number of events that the cluster keeps of the history of a model.
const MaxModelEvents = 100

// NewestVersions returns the newest version of each specification of the namespace, or nil if the
// server does not answer. Commands use it only to add details to their output.
func NewestVersions(ctx context.Context, c *client.Client) map[string]uint64 {
	resp, err := c.FindSpecifications(ctx, &spexv1.ListSpecificationsRequest{WithoutDeviations: true})
	if err != nil {
		return nil
	}
	newest := map[string]uint64{}
	for _, s := range resp.GetSpecifications() {
		newest[s.GetName()] = s.GetVersion()
	}
	return newest
}

// SpecLookup limits the time to look up specifications for a warning.
const SpecLookup = 2 * time.Second

// WarnUnknownSpec warns if there is no specification called name. Commands call it when they found
// nothing: the name may have a typing error.
func WarnUnknownSpec(ctx context.Context, a *cli.App, c *client.Client, name string) {
	if name != "" {
		WarnUnknownSpecs(ctx, a, c, []string{name})
	}
}

// WarnUnknownSpecs is like WarnUnknownSpec, but for several names.
func WarnUnknownSpecs(ctx context.Context, a *cli.App, c *client.Client, names []string) {
	if len(names) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, SpecLookup)
	defer cancel()
	newest := NewestVersions(ctx, c)
	for _, name := range names {
		if newest == nil || newest[name] != 0 {
			continue
		}
		hint := "see 'spex spec list' and --namespace"
		if near := wording.Suggest(name, slices.Sorted(maps.Keys(newest))); near != "" {
			hint = fmt.Sprintf("did you mean %q?", near)
		}
		a.Warnf("there is no specification %q in the namespace %q: %s", name, a.Namespace(), hint)
	}
}
