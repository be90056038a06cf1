package drill

import (
	"context"
	"fmt"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/safetext"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// awaitSources returns when Spex has the steps that are now in its sources. A failure fails the gates.
func (d *drillWatch) awaitSources(ctx context.Context, a *cli.App) {
	if d.before == nil {
		return
	}
	var namespaces []string
	err := inNamespace(ctx, d.options, d.options.Namespace, func(c *client.Client) error {
		resp, err := c.Namespaces(ctx)
		namespaces = cli.MapSlice(resp.GetNamespaces(), (*spexv1.NamespaceInfo).GetName)
		return err
	})
	for _, name := range namespaces {
		if err == nil && (d.only == "" || name == d.only) {
			err = inNamespace(ctx, d.options, name, func(c *client.Client) error { return view.AwaitSources(ctx, a, c, "") })
		}
	}
	d.undelivered = ""
	if err != nil {
		d.undelivered = fmt.Sprintf("wait for the sources: %v", err)
	}
}

// unreadOutboxes returns a line for each outbox that fails the gates. s may be nil.
func (s *standing) unreadOutboxes() (lines []string) {
	if s == nil {
		return nil
	}
	for _, key := range s.specs {
		for _, b := range s.lists[key].GetBlindSpots() {
			if triage.IsUnreadOutbox(b) {
				text := fmt.Sprintf("%s/%s: %s Its rows may withdraw deviations.", key.namespace, key.name, b.GetText())
				lines = append(lines, safetext.Visible(text))
			}
		}
	}
	return lines
}
