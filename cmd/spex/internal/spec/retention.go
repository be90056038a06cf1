package spec

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/node/migration"
	"github.com/spexio/spex/internal/verdict/rollout"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// otherRetention counts the instances of the versions that prune in another way than one that was applied. After an error, there may be
// more.
func otherRetention(ctx context.Context, c *client.Client, applied *typesv1.Specification, version uint64) (n uint64, err error) {
	return countOfOtherVersions(ctx, c, applied.GetName(), version, func(other *typesv1.Specification) func(string) bool {
		differs := migration.Retention(other) != migration.Retention(applied)
		return func(string) bool { return differs }
	})
}

// refuseToPrune fails if a migration of the instances that where selects would prune some at once.
func refuseToPrune(ctx context.Context, c *client.Client, name, where string) error {
	newest, number, err := c.GetSpecification(ctx, name, 0)
	if err != nil || migration.Retention(newest) == "" {
		return err
	}
	counts, err := c.Count(ctx, client.CountFilter{Spec: name, Limit: protocol.MaxStates})
	if err != nil {
		return err
	}
	var pruned uint64
	seen := map[uint64]bool{number: true}
	for _, state := range counts.GetStates() {
		version := state.GetSpecVersion()
		if seen[version] {
			continue
		}
		seen[version] = true
		own, _, err := c.GetSpecification(ctx, name, version)
		if err != nil {
			return err
		}
		if expired := rollout.Expired(own, newest); expired != "" {
			filter := fmt.Sprintf("spec_version == %d && %s && (%s\n)", version, expired, cmp.Or(where, "true"))
			found, err := c.Count(ctx, client.CountFilter{Spec: name, Where: filter})
			if _, staysAnyway := errors.AsType[*client.UnevaluatedError](err); err != nil && !staysAnyway {
				return err
			}
			pruned += found.GetInstances()
		}
	}
	if pruned > 0 {
		return fmt.Errorf("nothing is moved, since version %d would prune %s of %q at once, and only a backup brings them back: add --yes to prune them",
			number, cli.Plural(pruned, "instance"), name)
	}
	return nil
}

// stateSelector returns the function that selects states of a version.
type stateSelector func(*typesv1.Specification) func(state string) bool

// countOfOtherVersions counts the instances that lack a version and are in a selected state. After an error, there may be more.
func countOfOtherVersions(ctx context.Context, c *client.Client, name string, version uint64, selector stateSelector) (n uint64, err error) {
	counts, err := c.Count(ctx, client.CountFilter{Spec: name, Limit: protocol.MaxStates})
	if err == nil && counts.GetTruncated() {
		err = fmt.Errorf("they are in more than %d states", protocol.MaxStates)
	}
	selects := map[uint64]func(string) bool{version: func(string) bool { return false }}
	for _, state := range counts.GetStates() {
		if _, known := selects[state.GetSpecVersion()]; !known {
			other, _, err := c.GetSpecification(ctx, name, state.GetSpecVersion())
			if err != nil {
				return n, err
			}
			selects[state.GetSpecVersion()] = selector(other)
		}
		if selects[state.GetSpecVersion()](state.GetState()) {
			n += state.GetInstances()
		}
	}
	return n, err
}
