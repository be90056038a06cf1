package drill

import (
	"context"
	"fmt"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// awaitSources returns when Spex has the steps that are now in its sources. A failure fails the gate.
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
