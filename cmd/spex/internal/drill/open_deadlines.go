package drill

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/drill"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// minSearched is how many instances of a specification are searched for open deadlines in any case.
const minSearched = 10_000

// deadlineSearch finds the deadlines and timeouts that are neither met nor missed, after the last fault. Its times are those of the drill.
type deadlineSearch struct {
	faults []drill.Fault
	// undone is when the last fault was undone. began and giveUp are when the drill begins to wait, and when it stops at the latest.
	undone, began, giveUp time.Duration
	// expire is --expire-deadlines.
	expire bool
	// at converts a time of the cluster.
	at     func(time.Time) time.Duration
	limits *limitsCache
}

// deadlineCount counts some deadlines and timeouts, and keeps the one that falls due last.
type deadlineCount struct {
	count   int
	lastDue time.Duration
	// instance and rule belong to that one. A timeout has no rule.
	instance, rule string
}

func (c *deadlineCount) add(more deadlineCount) {
	sum := c.count + more.count
	if c.count == 0 || more.count > 0 && more.lastDue > c.lastDue {
		*c = more
	}
	c.count = sum
}

// openDeadlines has the open deadlines and timeouts of a specification.
type openDeadlines struct {
	spec specName
	// Each is in one of these three: expired if --expire-deadlines counts it as missed, else inFault if it was open during a fault.
	expired, inFault, others deadlineCount
	// awaited are those that fall due before the drill gives up, and were open during a fault. Those that an instance from before
	// the last fault's end has opened since are awaited too, as when a restarted worker takes a job, unless the wait had begun.
	awaited deadlineCount
	// searched is the number of instances. cutShort is set if further ones may have had a deadline during a fault.
	searched int
	cutShort bool
}

// all searches some specifications.
func (s *deadlineSearch) all(ctx context.Context, options client.Options, specs []specName) (found []openDeadlines, err error) {
	for _, key := range specs {
		err := inNamespace(ctx, options, key.namespace, func(c *client.Client) error {
			open, err := s.one(ctx, key, func(limit int) iter.Seq2[*spexv1.Instance, error] {
				return c.List(ctx, client.ListFilter{Spec: key.name, Order: spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, Limit: limit})
			})
			found = append(found, open)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("search %s/%s for open deadlines: %w", key.namespace, key.name, err)
		}
	}
	return found, nil
}

// instanceLister lists at most limit instances, those with the latest steps first.
type instanceLister = func(limit int) iter.Seq2[*spexv1.Instance, error]

// one searches a specification. It takes more than minSearched instances if these all had steps during the drill, and so recently that a
// deadline could still be open. Each list is read to its end, since only the end tells of shards that have not answered.
func (s *deadlineSearch) one(ctx context.Context, key specName, list instanceLister) (openDeadlines, error) {
	for limit := minSearched; ; limit *= 4 {
		open, oldest, err := s.count(ctx, key, list(limit))
		if err != nil || open.searched < limit {
			return open, err
		}
		newest, err := s.limits.get(ctx, specVersion{specName: key})
		if err != nil {
			return open, err
		}
		open.cutShort = newest.longest > 0 && oldest >= s.undone-newest.longest
		if !open.cutShort || oldest < 0 {
			return open, nil
		}
	}
}

// count goes through a list. oldest is when its last instance had its latest step.
func (s *deadlineSearch) count(
	ctx context.Context, key specName, instances iter.Seq2[*spexv1.Instance, error],
) (open openDeadlines, oldest time.Duration, err error) {
	open.spec = key
	for in, err := range instances {
		if err != nil {
			return open, 0, err
		}
		open.searched++
		oldest = s.at(in.GetUpdatedAt().AsTime())
		for _, deadline := range view.OpenDeadlines(in) {
			if deadline.Rule == "" && hasPossibleTimeout(in) {
				continue
			}
			limits, err := s.limits.get(ctx, specVersion{key, in.GetSpecVersion()})
			if err != nil {
				return open, 0, err
			}
			s.add(&open, in, deadline, limits.of(deadline.Rule, in.GetState()))
		}
	}
	return open, oldest, nil
}

// hasPossibleTimeout reports whether the timeout after the latest step has become a possible deviation. The instance shows it as open.
func hasPossibleTimeout(in *spexv1.Instance) bool {
	return slices.ContainsFunc(in.GetPossibleDeviations(), func(p *typesv1.PossibleDeviation) bool {
		return p.GetKind() == client.ReportTimeout && slices.Contains(p.GetSeqs(), in.GetSeq())
	})
}

// add counts one deadline or timeout of an instance. Its length is 0 if that is not known.
func (s *deadlineSearch) add(open *openDeadlines, in *spexv1.Instance, deadline view.OpenDeadline, length time.Duration) {
	created, due := s.at(in.GetCreatedAt().AsTime()), s.at(deadline.End)
	wait := drill.Wait{Begin: created, Due: due}
	if length > 0 {
		wait.Begin = due - length
	} else if deadline.Seq == in.GetSeq() {
		wait.Begin = s.at(in.GetUpdatedAt().AsTime())
	}
	inFault := slices.ContainsFunc(s.faults, wait.Spans)
	one := deadlineCount{count: 1, lastDue: due, instance: in.GetId(), rule: deadline.Rule}
	follows := created < s.undone && s.undone <= due && wait.Begin <= s.began
	if (inFault || follows) && due <= s.giveUp {
		open.awaited.add(one)
	}
	switch {
	case s.expire && created < s.undone:
		open.expired.add(one)
	case inFault:
		open.inFault.add(one)
	default:
		open.others.add(one)
	}
}
