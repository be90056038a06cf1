package falsealarm

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/node/migration"
	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

const (
	// maxVersions is how many versions Migrate looks back.
	maxVersions = 200
	// busyRetries is how often Migrate tries again to move instances that are in the middle of a step, after busyPause.
	busyRetries = 3
	busyPause   = 300 * time.Millisecond
)

// Migrate moves the instances of the versions up to highest to the amended specification, which is applied. It does not select a
// version that has another retention or a transition that is gone: that migration could delete or accuse instances.
func Migrate(ctx context.Context, c *client.Client, amended *spec.Specification, highest uint64) (*spexv1.MigrateInstancesResponse, error) {
	retention := migration.Retention(amended.Proto())
	has := map[spec.Transition]bool{}
	for _, t := range amended.Transitions {
		has[t] = true
	}
	isGone := func(t *typesv1.Transition) bool { return !has[TransitionOf(t)] }
	var versions []string
	for back := range min(highest, maxVersions) {
		old, number, err := c.GetSpecification(ctx, amended.Name, highest-back)
		if errors.Is(err, client.ErrSpecificationNotFound) {
			continue
		} else if err != nil {
			return nil, err
		}
		if migration.Retention(old) == retention && !slices.ContainsFunc(old.GetTransitions(), isGone) {
			versions = append(versions, strconv.FormatUint(number, 10))
		}
	}
	where := "spec_version in [" + strings.Join(versions, ", ") + "]"
	sum := &spexv1.MigrateInstancesResponse{}
	for retries := 0; ; retries++ {
		resp, err := c.MigrateMatching(ctx, amended.Name, where)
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
	return slices.ContainsFunc(r.GetStayed(), func(s *spexv1.StayedInstances) bool { return s.GetReason() == "busy" })
}
