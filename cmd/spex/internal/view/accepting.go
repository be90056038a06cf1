package view

import (
	"context"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/verdict/lookup"
)

// This file has what spex model accept shares with its dry run.

// Learned reports whether the specification of a review has a learned model. It only chooses between texts, and those for a learned
// model are true of every specification. So it returns true if the specification cannot be read.
func Learned(ctx context.Context, c *client.Client, r client.Review) bool {
	s, _, err := c.GetSpecification(ctx, r.Spec, r.SpecVersion)
	return err != nil || !lookup.Judges(s)
}

// NeedsForce is the answer to the acceptance of a forbidden step without --force, with "model: specification".
func NeedsForce(spec string) error {
	return cli.AnswerNo("the specification %q forbids this, so accepting it needs --force; or add the transition to the specification", spec)
}
