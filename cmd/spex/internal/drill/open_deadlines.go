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
	"github.com/spexio/spex/internal/report/triage"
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
	// excused reports whether the drill passes although it has not waited for a limit.
	excused func(specName, triage.TimeLimit) bool
	// at converts a time of the cluster.
	at     func(time.Time) time.Duration
	limits *limitsCache
}

// deadlineCount counts some deadlines and timeouts, and keeps the one that falls due last.
type deadlineCount struct {
	count   int
	lastDue time.Duration
	// instance and limit belong to that one.
	instance string
	limit    triage.TimeLimit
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
	// Each is in one of these four: expired if --expire-deadlines counts it as missed; else, if it was open during a fault, due if it falls
	// due before the drill gives up, and later if not.
	expired, due, others deadlineCount
	later                map[triage.TimeLimit]deadlineCount
	// awaited are those that were open during a fault. One that falls due later may still be met in time, and is awaited unless it is excused.
	// Those that an instance from before the last fault's end has opened since are awaited too, as when a restarted worker takes a job,
	// unless the wait had begun or they fall due later.
	awaited deadlineCount
	// searched is the number of instances. unsearched has the limits that may have been open in further ones during a fault.
	searched   int
	unsearched []triage.TimeLimit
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

// one searches a specification. It takes more than minSearched instances if a deadline of further ones could still be open, and these had
// steps during the drill, or so recently that the drill could wait for it. Each list is read to its end, since only the end tells of shards
// that have not answered.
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
		for one, length := range newest {
			if length == 0 || oldest >= s.undone-length {
				open.unsearched = append(open.unsearched, one)
			}
		}
		if len(open.unsearched) == 0 || oldest < min(0, s.undone-(s.giveUp-s.began)) {
			return open, nil
		}
	}
}

// count goes through a list. oldest is when its last instance had its latest step.
func (s *deadlineSearch) count(
	ctx context.Context, key specName, instances iter.Seq2[*spexv1.Instance, error],
) (open openDeadlines, oldest time.Duration, err error) {
	open.spec, open.later = key, map[triage.TimeLimit]deadlineCount{}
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
			s.add(&open, in, deadline, limits)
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

// add counts one deadline or timeout of an instance.
func (s *deadlineSearch) add(open *openDeadlines, in *spexv1.Instance, deadline view.OpenDeadline, limits timeLimits) {
	limit := limits.of(deadline.Rule, in.GetState())
	created, due := s.at(in.GetCreatedAt().AsTime()), s.at(deadline.End)
	wait := drill.Wait{Begin: created, Due: due}
	if length := limits[limit]; length > 0 {
		wait.Begin = due - length
	} else if deadline.Seq == in.GetSeq() {
		wait.Begin = s.at(in.GetUpdatedAt().AsTime())
	}
	inFault := slices.ContainsFunc(s.faults, wait.Spans)
	one := deadlineCount{count: 1, lastDue: due, instance: in.GetId(), limit: limit}
	follows := created < s.undone && s.undone <= due && wait.Begin <= s.began
	fallsDueInTime := (inFault || follows) && due <= s.giveUp
	mustBeMet := inFault && (s.expire || !s.excused(open.spec, limit))
	if fallsDueInTime || mustBeMet {
		open.awaited.add(one)
	}
	switch {
	case s.expire && created < s.undone:
		open.expired.add(one)
	case inFault && due <= s.giveUp:
		open.due.add(one)
	case inFault:
		one.add(open.later[limit])
		open.later[limit] = one
	default:
		open.others.add(one)
	}
}
