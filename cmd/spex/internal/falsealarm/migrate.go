package falsealarm

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/node/migration"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxVersions is how many versions an acceptance looks back.
	maxVersions = 200
	// busyRetries is how often Migrate tries again to move instances that are in the middle of a step, after busyPause.
	busyRetries = 3
	busyPause   = 300 * time.Millisecond
)

// A version is a specification as the cluster has it.
type version struct {
	*spec.Specification
	number uint64
}

// versionsUpTo returns the versions that the cluster keeps, from highest downwards.
func versionsUpTo(ctx context.Context, c *client.Client, name string, highest uint64) (versions []version, err error) {
	for back := range min(highest, maxVersions) {
		m, number, err := c.GetSpecification(ctx, name, highest-back)
		if errors.Is(err, client.ErrSpecificationNotFound) {
			continue
		} else if err != nil {
			return nil, err
		}
		s, err := spec.FromProto(m)
		if err != nil {
			return nil, err
		}
		versions = append(versions, version{s, number})
	}
	return versions, nil
}

// Migrate moves the instances of the versions up to highest to the amended specification, which is applied. It does not select a
// version that has another retention or a transition that is gone: that migration could delete or accuse instances.
// Finished instances move with their next step.
func Migrate(ctx context.Context, c *client.Client, amended *spec.Specification, highest uint64) (*spexv1.MigrateInstancesResponse, error) {
	numbers, err := movable(ctx, c, amended, highest)
	if err != nil {
		return nil, err
	}
	return untilNoneIsBusy(ctx, func() (*spexv1.MigrateInstancesResponse, error) {
		return c.MigrateSuperseded(ctx, amended.Name, numbers)
	})
}

// movable returns the versions that Migrate selects.
func movable(ctx context.Context, c *client.Client, amended *spec.Specification, highest uint64) (numbers []uint64, err error) {
	retention := migration.Retention(amended.Proto())
	has := map[spec.Transition]bool{}
	for _, t := range amended.Transitions {
		has[t] = true
	}
	isGone := func(t *typesv1.Transition) bool { return !has[TransitionOf(t)] }
	versions, err := versionsUpTo(ctx, c, amended.Name, highest)
	for _, v := range versions {
		old := v.Proto()
		if migration.Retention(old) == retention && !slices.ContainsFunc(old.GetTransitions(), isGone) {
			numbers = append(numbers, v.number)
		}
	}
	return numbers, err
}

// untilNoneIsBusy repeats a migration, and adds up the results.
func untilNoneIsBusy(ctx context.Context, migrate func() (*spexv1.MigrateInstancesResponse, error)) (*spexv1.MigrateInstancesResponse, error) {
	sum := &spexv1.MigrateInstancesResponse{}
	for retries := 0; ; retries++ {
		resp, err := migrate()
		if err != nil {
			return nil, err
		}
		sum.Moved += resp.GetMoved()
		sum.Unchecked += resp.GetUnchecked()
		sum.Overdue += resp.GetOverdue()
		sum.Stayed = resp.GetStayed()
		if retries == busyRetries || !HasBusy(sum) {
			return sum, nil
		}
		if err := signal.Sleep(ctx, busyPause); err != nil {
			return nil, err
		}
	}
}

// HasBusy reports whether instances stayed because a step of theirs was held, or not judged yet.
func HasBusy(r *spexv1.MigrateInstancesResponse) bool {
	return slices.ContainsFunc(r.GetStayed(), func(s *spexv1.StayedInstances) bool { return s.GetReason() == migration.Busy })
}
