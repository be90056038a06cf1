package drill

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// timeLimits has the lengths of the deadlines and timeouts of one version of a specification. They tell when a wait began: instances, and
// some reports, only say when it falls due.
type timeLimits struct {
	// rules has the deadlines by the names of their rules. It lacks those whose length is computed from the data of a step.
	rules map[string]time.Duration
	// states has the timeouts of single states, and otherStates that of the rest.
	states      map[string]time.Duration
	otherStates time.Duration
	// longest is the longest of all, or unbounded if one is computed.
	longest time.Duration
}

// unbounded is longer than every deadline, and leaves room for adding the times of a drill.
const unbounded = time.Duration(math.MaxInt64 / 2)

func timeLimitsOf(s *typesv1.Specification) timeLimits {
	other := s.GetTransitionTimeout().AsDuration()
	l := timeLimits{rules: map[string]time.Duration{}, states: map[string]time.Duration{}, otherStates: other, longest: other}
	for _, t := range s.GetTimeouts() {
		l.states[t.GetState()] = t.GetTimeout().AsDuration()
		l.longest = max(l.longest, t.GetTimeout().AsDuration())
	}
	for _, r := range s.GetRules() {
		if len(r.GetExpect()) == 0 {
			continue
		}
		within, err := spec.ParseDuration(r.GetWithin())
		if err != nil {
			l.longest = unbounded
			continue
		}
		l.rules[r.GetName()] = within
		l.longest = max(l.longest, within)
	}
	return l
}

// of returns the length of the deadline of a rule or, without a rule, of the timeout in a state. It returns 0 if that is not known.
func (l timeLimits) of(rule, state string) time.Duration {
	if rule != "" {
		return l.rules[rule]
	}
	timeout, listed := l.states[state]
	if listed {
		return timeout
	}
	return l.otherStates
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
