package models

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/migration"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rollout"
	"github.com/spexio/spex/internal/wire/callctx"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// movePatience bounds each part of a move that a request waits for, so that a program starts although a shard is down.
const movePatience = 3 * time.Second

// A move takes the instances of the other versions of a specification to its newest one.
type move struct {
	// to gets its number once the version is applied.
	to machine.SpecKey
	// where selects the instances. It is empty if none can move.
	where string
	// awaited has a function for each version in where, which reports whether its instances in a state are expected to move.
	awaited map[uint64]func(state string) bool
	// counts has the instances from before the move, unless uncounted is set.
	counts    []*spexv1.StateCount
	uncounted bool
	// lazy has the rollout versions with instances in a state that the target lacks, if these may move as soon as they have left it.
	lazy []uint64
	// reopened has the states in which instances may have finished under an earlier version.
	reopened rollout.Reopened
}

// planMove selects the instances that move from some versions to target. Those that target would prune at once stay, unless prune is set.
func (n *Service) planMove(ctx context.Context, versions history, target *typesv1.Specification, prune bool) *move {
	m := &move{to: versions.newest().Key, awaited: map[uint64]func(string) bool{}}
	others := versions.judgedBesides(target)
	if len(others) == 0 {
		return m
	}
	counting, cancel := withPatience(ctx)
	defer cancel()
	var err error
	m.counts, err = n.countStates(counting, m.to)
	m.uncounted, m.reopened = err != nil, api.ReopenedStates(n.Catalog, m.to)
	table := lookup.New(target)
	for _, v := range others {
		inUse := slices.ContainsFunc(m.counts, func(c *spexv1.StateCount) bool { return c.SpecVersion == v.Key.Version })
		if !inUse && !m.uncounted && v.Key != versions[0].Key {
			continue
		}
		waits, ok := rollout.Movable(v.Definition, target, m.reopened)
		if !ok {
			continue
		}
		term := fmt.Sprintf("spec_version == %d", v.Key.Version)
		if v.Definition.GetRollout() != nil && target.GetRollout() == nil { // the missing step may have gone the other way
			term += " && !state_unknown"
		}
		var held []string
		for _, w := range waits {
			switch {
			case !w.BeganBefore.IsZero():
				term += fmt.Sprintf(" && (state != %q || created >= timestamp(%q))", w.State, w.BeganBefore.UTC().Format(time.RFC3339Nano))
			case w.Limit == 0:
				held = append(held, w.State)
			case w.Timed:
				term += fmt.Sprintf(" && (state != %q || !has_event_time && age < duration(%q))", w.State, w.Limit)
			default:
				term += fmt.Sprintf(" && (state != %q || event_age < duration(%q))", w.State, w.Limit)
			}
		}
		if len(held) > 0 {
			term += " && !(" + rollout.InStates(held) + ")"
		}
		expired := rollout.Expired(v.Definition, target)
		if expired != "" && !prune {
			term += " && !(" + expired + ")"
		}
		if longer := strings.TrimPrefix(m.where+" || "+term, " || "); len(longer) <= query.MaxBytes { // the others keep their instances
			m.where, m.awaited[v.Key.Version] = longer, awaitedIn(v.Definition, target, held)
		}
		lacksState := func(c *spexv1.StateCount) bool { return c.SpecVersion == v.Key.Version && !table.HasState(c.State) }
		if v.Definition.GetRollout() != nil && len(waits) == 0 && (expired == "" || prune) && slices.ContainsFunc(m.counts, lacksState) {
			m.lazy = append(m.lazy, v.Key.Version)
		}
	}
	return m
}

// findExpired returns the id of an instance that a move to target would prune at once, or "".
func (n *Service) findExpired(ctx context.Context, versions history, target *typesv1.Specification) (string, error) {
	count := sync.OnceValues(func() ([]*spexv1.StateCount, error) {
		counting, cancel := withPatience(ctx)
		defer cancel()
		return n.countStates(counting, versions.newest().Key)
	})
	for _, v := range versions.judgedBesides(target) {
		expired := rollout.Expired(v.Definition, target)
		if expired == "" {
			continue
		}
		counts, err := count()
		if err != nil {
			return "", err
		} else if !slices.ContainsFunc(counts, func(c *spexv1.StateCount) bool { return c.SpecVersion == v.Key.Version }) {
			continue
		}
		if id, err := n.findInstance(ctx, v.Key, fmt.Sprintf("spec_version == %d && %s", v.Key.Version, expired)); id != "" || err != nil {
			return id, err
		}
	}
	return "", nil
}

func wouldPrune(name, id string) error {
	return invalid("nothing is applied, since this file would prune instances of %q that are past its retention already, such as %q, and only a backup "+
		"brings them back: count them with 'spex spec apply --dry-run --limit 0', and add --yes (in the API: prune) to prune them", name, id)
}

// awaitedIn returns a function that reports whether a move from own to target concerns the instances in a state, unless that is held.
func awaitedIn(own, target *typesv1.Specification, held []string) func(state string) bool {
	from, to, prunesAlike := lookup.New(own), lookup.New(target), migration.Retention(own) == migration.Retention(target)
	return func(state string) bool {
		finished := from.Final(state) && to.Final(state) && len(from.Staying(state))+len(to.Staying(state)) == 0
		return to.HasState(state) && !(finished && prunesAlike) && !slices.Contains(held, state)
	}
}

func withPatience(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, min(movePatience, callctx.Share(ctx, 1, 3, movePatience)))
}

// countStates counts all instances of a specification by version and state.
func (n *Service) countStates(ctx context.Context, key machine.SpecKey) ([]*spexv1.StateCount, error) {
	counts, err := n.Count(ctx, &spexv1.CountInstancesRequest{
		Namespace: key.Namespace, Spec: key.Name, Limit: api.MaxStateCounts, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE,
	})
	if failed := counts.GetFailures(); len(failed) > 0 {
		err = unavailable("shard %d did not count its instances: see 'spex cluster status'", failed[0].GetShard())
	}
	return counts.GetStates(), err
}

// findInstance returns the id of an instance of a specification for which an expression is true, or "".
func (n *Service) findInstance(ctx context.Context, key machine.SpecKey, where string) (string, error) {
	ctx, cancel := callctx.WithShare(ctx, 1, 2)
	defer cancel()
	for token := ""; ; {
		page, err := n.List(ctx, &spexv1.ListInstancesRequest{
			Namespace: key.Namespace, Spec: key.Name, Where: where, PageSize: 1, PageToken: token, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE,
		})
		switch token = page.GetNextPageToken(); {
		case len(page.GetInstances()) > 0:
			return page.Instances[0].GetId(), nil
		case len(page.GetFailures()) > 0:
			return "", unavailable("shard %d did not list its instances", page.Failures[0].GetShard())
		case err != nil || token == "":
			return "", err
		}
	}
}

// leavesExposed reports whether instances may stay with one of some versions that could accuse them of what target allows.
func (m *move) leavesExposed(versions history, target *typesv1.Specification) bool {
	table := lookup.New(target)
	for _, v := range versions.judgedBesides(target) {
		counts := slices.DeleteFunc(slices.Clone(m.counts), func(c *spexv1.StateCount) bool {
			return c.SpecVersion != v.Key.Version || !table.HasState(c.State)
		})
		if len(counts) == 0 {
			continue
		}
		stuck, exposed := rollout.Stuck(v.Definition, target, m.reopened), rollout.Exposed(v.Definition, target)
		if slices.ContainsFunc(counts, func(c *spexv1.StateCount) bool { return stuck(c.State) && exposed(c.State) }) {
			return true
		}
	}
	return false
}

// isEmpty reports whether the specification is known to have no instances.
func (m *move) isEmpty() bool { return len(m.counts) == 0 && !m.uncounted }

// left returns how many of some instances are expected to move.
func (m *move) left(counts []*spexv1.StateCount) (sum uint64) {
	for _, c := range counts {
		if awaited := m.awaited[c.SpecVersion]; awaited != nil && (c.Other || awaited(c.State)) {
			sum += c.Instances
		}
	}
	return sum
}

// moveLazily has the instances of the versions in m.lazy move just before their first step in a state that the new version has. It moves
// none now, and reports whether it has reached all shards.
func (n *Service) moveLazily(ctx context.Context, m *move) (complete bool) {
	for _, version := range m.lazy {
		// A lazy migration would also take an instance whose missing step may have gone the other way.
		id, err := n.findInstance(ctx, m.to, fmt.Sprintf("spec_version == %d && state_unknown", version))
		if err != nil || id == "" && !n.pass(ctx, m.to, "false", []uint64{version}, &spexv1.InstanceMove{}) {
			return false
		}
	}
	return true
}

// moveNowOrLater moves instances to the version that was applied for as long as a request can wait, and leaves the rest to Later.
func (n *Service) moveNowOrLater(ctx context.Context, m *move, applied *spexv1.ApplySpecificationResponse) *spexv1.InstanceMove {
	sum := &spexv1.InstanceMove{}
	if m.where == "" || !applied.Changed && !m.uncounted && m.left(m.counts) == 0 {
		return sum
	}
	m.to.Version = applied.Version
	now, cancel := withPatience(ctx)
	defer cancel()
	if n.Later == nil {
		now = ctx
	}
	if !n.run(now, m, sum) {
		if sum.Remaining = m.where; n.Later != nil {
			n.Later(m.to, func(ctx context.Context) bool { return n.run(ctx, m, &spexv1.InstanceMove{}) })
		}
	}
	return sum
}

// run carries out a move, adds the result to sum, and reports whether nothing is left to do.
func (n *Service) run(ctx context.Context, m *move, sum *spexv1.InstanceMove) (done bool) {
	if newest, _ := n.Catalog.Spec(m.to.Namespace, m.to.Name, 0); newest.Key != m.to { // that version has its own move
		return true
	}
	if complete := n.pass(ctx, m.to, m.where, nil, sum); !n.moveLazily(ctx, m) || !complete {
		return false
	}
	// An instance may have begun in the old version behind the first pass.
	counts, err := n.countStates(ctx, m.to)
	return err == nil && (m.left(counts) == 0 || n.pass(ctx, m.to, m.where, nil, sum))
}

// pass goes through the instances once, and reports whether it has reached all.
func (n *Service) pass(ctx context.Context, to machine.SpecKey, where string, superseded []uint64, sum *spexv1.InstanceMove) (complete bool) {
	complete = true
	for token := ""; ; {
		page, err := n.Migrate(ctx, &spexv1.MigrateInstancesRequest{
			Namespace: to.Namespace, Spec: to.Name, SpecVersion: to.Version, Where: where, SupersededVersions: superseded, PageToken: token,
		})
		if err != nil {
			return false
		}
		sum.Moved, sum.Unchecked = sum.Moved+page.Moved, sum.Unchecked+page.Unchecked
		sum.Overdue, sum.Expired = sum.Overdue+page.Overdue, sum.Expired+page.Expired
		busy := slices.ContainsFunc(page.Stayed, func(s *spexv1.StayedInstances) bool { return s.Reason == migration.Busy })
		complete = complete && !busy && len(page.Failures) == 0
		if token = page.NextPageToken; token == "" {
			return complete
		}
	}
}

// Swept is what the sweeps towards one version have done, so that the next one reads no instance unless something has changed.
type Swept struct {
	// stuck is how many instances had to stay although their state suits, and lazy has the versions that move lazily.
	stuck uint64
	lazy  []uint64
}

// Sweep moves the instances that ended rollouts have left behind and that can move by now, as when they have left a removed state. more
// is false if all that are left have finished.
func (n *Service) Sweep(ctx context.Context, key machine.SpecKey, done *Swept) (more bool) {
	versions := history(n.Catalog.Versions(key.Namespace, key.Name))
	newest := versions.newest()
	if newest.Definition == nil || newest.Definition.GetRollout() != nil {
		return true
	}
	prune := versions.endedByItself() && proto.Equal(fileOf(versions[1].Definition), newest.Definition)
	versions = slices.DeleteFunc(versions, func(v catalog.SpecView) bool { return v.Key != newest.Key && v.Definition.GetRollout() == nil })
	m := n.planMove(ctx, versions, newest.Definition, prune)
	more = m.uncounted
	for _, v := range versions[1:] {
		table := lookup.New(v.Definition)
		more = more || slices.ContainsFunc(m.counts, func(c *spexv1.StateCount) bool { return c.SpecVersion == v.Key.Version && !table.Final(c.State) })
	}
	if !slices.Equal(m.lazy, done.lazy) && !n.moveLazily(ctx, m) {
		return true
	}
	done.lazy = m.lazy
	left, sum := m.left(m.counts), &spexv1.InstanceMove{}
	if left != 0 && left != done.stuck && !n.pass(ctx, m.to, m.where, nil, sum) {
		done.stuck = 0
		return true
	}
	done.stuck = left - min(left, sum.Moved)
	return more
}
