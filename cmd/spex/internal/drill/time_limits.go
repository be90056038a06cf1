package drill

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// timeLimits has the lengths of the deadlines and timeouts of one version of a specification. They tell when a wait began: instances, and
// some reports, only say when it falls due. A length that is computed from the data of a step is 0.
type timeLimits map[triage.TimeLimit]time.Duration

func timeLimitsOf(s *typesv1.Specification) timeLimits {
	l := timeLimits{}
	if length := s.GetTransitionTimeout().AsDuration(); length > 0 {
		l[triage.TimeLimit{}] = length
	}
	for _, t := range s.GetTimeouts() {
		if length := t.GetTimeout().AsDuration(); length > 0 {
			l[triage.TimeLimit{State: t.GetState()}] = length
		}
	}
	for _, r := range s.GetRules() {
		if len(r.GetExpect()) > 0 {
			l[triage.TimeLimit{Rule: r.GetName()}], _ = spec.ParseDuration(r.GetWithin())
		}
	}
	return l
}

// of names the deadline of a rule or, without a rule, the timeout that holds in a state.
func (l timeLimits) of(rule, state string) triage.TimeLimit {
	if own := (triage.TimeLimit{State: state}); rule == "" && l[own] > 0 {
		return own
	}
	return triage.TimeLimit{Rule: rule}
}

// specVersion names a version of a specification. The version 0 is the newest.
type specVersion struct {
	specName
	version uint64
}

// limitsCache reads the time limits of each version once. It is safe for concurrent use.
type limitsCache struct {
	options client.Options

	mu    sync.Mutex // guards known
	known map[specVersion]timeLimits
}

func (c *limitsCache) get(ctx context.Context, key specVersion) (timeLimits, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	limits, ok := c.known[key]
	if ok {
		return limits, nil
	}
	err := inNamespace(ctx, c.options, key.namespace, func(cluster *client.Client) error {
		s, _, err := cluster.GetSpecification(ctx, key.name, key.version)
		limits = timeLimitsOf(s)
		return err
	})
	if err != nil {
		return limits, fmt.Errorf("read the specification %s: %w", key.name, err)
	}
	c.known[key] = limits
	return limits, nil
}
