package cluster

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// consent asks before a command lowers the number of copies. It asks at a terminal only: scripts go on.
type consent struct{ yes bool }

func (q *consent) flags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&q.yes, "yes", false, "do not ask for confirmation when the shards would have fewer replicas")
}

// ask returns an error if the user declines. after returns how many replicas a shard can have after the command.
func (q consent) ask(ctx context.Context, a *cli.App, c *client.Client, after func(*spexv1.GetStatusResponse) int) error {
	if q.yes || !a.AsksPeople() {
		return nil
	}
	s, err := c.Status(ctx, false)
	if err != nil {
		return err
	}
	left, asked := after(s), int(s.GetReplicasAsked())
	if left >= asked {
		return nil
	}
	risk := "survive the failure of " + cli.Plural((left-1)/2, "node")
	switch {
	case left <= 1:
		risk = "lose its data with one disk"
	case left == 2:
		risk = "stop when one node fails"
	}
	sure, err := a.Confirm(ctx, fmt.Sprintf("Each shard would have %s instead of %d, and %s. Continue?", cli.Plural(left, "replica"), asked, risk))
	if err == nil && !sure {
		err = cli.AnswerNo("nothing is changed")
	}
	return err
}

// without returns the parameter of consent.ask for a node that leaves.
func without(node string) func(*spexv1.GetStatusResponse) int {
	return func(s *spexv1.GetStatusResponse) int {
		n := findNode(s, node)
		if n == nil {
			return int(s.GetReplicasAsked()) // the server reports the unknown node when it gets the change
		}
		return countStaying(s, n.GetId())
	}
}
