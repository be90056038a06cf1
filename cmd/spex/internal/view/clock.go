package view

import (
	"context"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// ClusterClock returns a clock that agrees with the cluster's. A command takes it in place of App.Now where a wrong clock of this
// machine could make a gate pass, or delete something.
func ClusterClock(ctx context.Context, a *cli.App, c *client.Client) (now func() time.Time, err error) {
	v, err := c.Version(ctx)
	if err != nil {
		return nil, err
	}
	asked := a.Now()
	return func() time.Time { return v.GetTime().AsTime().Add(a.Now().Sub(asked)) }, nil
}
