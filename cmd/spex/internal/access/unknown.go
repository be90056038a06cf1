package access

import (
	"context"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/auth"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// lookup limits the time to look up the names in the grants of a token.
const lookup = 2 * time.Second

// noteUnknownNames notes names in grants that the cluster does not know. A token may be older than what it is for, but
// a misspelt name would only be noticed when calls are refused.
func noteUnknownNames(ctx context.Context, a *cli.App, grants []*typesv1.Grant) {
	ctx, cancel := context.WithTimeout(ctx, lookup)
	defer cancel()
	known := map[string][]string{}
	for _, g := range grants {
		namespace := g.GetNamespace()
		if namespace == auth.Everywhere {
			continue
		}
		specs, ok := known[namespace]
		if !ok {
			err := a.InNamespace(namespace).WithQuietClient(ctx, lookup, func(c *client.Client) error {
				resp, err := c.FindSpecifications(ctx, &spexv1.ListSpecificationsRequest{WithoutDeviations: true})
				for _, s := range resp.GetSpecifications() {
					specs = append(specs, s.GetName())
				}
				return err
			})
			if err != nil {
				return // the token exists, and that is what counts
			}
			known[namespace] = specs
			if len(specs) == 0 {
				a.Notef("Note: there is no specification in the namespace %q yet: is the name right?", namespace)
			}
		}
		for _, name := range g.GetSpecs() {
			if len(specs) > 0 && !slices.Contains(specs, name) {
				a.Notef("Note: there is no specification %q in the namespace %q yet: is the name right?", name, namespace)
			}
		}
	}
}
