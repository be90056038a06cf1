package cluster

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
)

// CompleteNodes returns the nodes whose labels begin with word, for completions of a shell.
func CompleteNodes(ctx context.Context, c *client.Client, _ []string, word string) (found []cobra.Completion, err error) {
	resp, err := c.Status(ctx, false)
	for _, n := range resp.GetNodes() {
		if label := nodeLabel(n.GetId(), n.GetName()); strings.HasPrefix(label, word) {
			found = append(found, cobra.CompletionWithDesc(label, stateName(n.GetState())))
		}
	}
	return found, err
}
