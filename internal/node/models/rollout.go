package models

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rollout"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// history has the versions of a specification, the newest first.
type history []catalog.SpecView

// newest is empty if there is no version.
func (h history) newest() (v catalog.SpecView) {
	if len(h) > 0 {
		v = h[0]
	}
	return v
}

// fileOf returns the new version of a rollout version, and any other version as it is.
func fileOf(def *typesv1.Specification) *typesv1.Specification {
	if def.GetRollout() != nil {
		_, def, _ = rollout.Ends(def)
	}
	return def
}

// firstWith returns the lowest number of a version that is the same as the file s or a rollout towards it, and 0 if there is none.
func (h history) firstWith(s *typesv1.Specification, same func(a, b *typesv1.Specification) bool) (first uint64) {
	for _, v := range h {
		if (first == 0 || v.Key.Version < first) && same(fileOf(v.Definition), s) {
			first = v.Key.Version
		}
	}
	return first
}

// earlier returns the number of the first version with a file, if that came before the file current, and else 0.
func (h history) earlier(file, current *typesv1.Specification) uint64 {
	same := func(a, b *typesv1.Specification) bool { return proto.Equal(a, b) }
	if h.firstWith(file, same) == 0 && file.GetPruneTimeout() != nil { // it may have been applied without its retention
		same = rollout.SameButForRetention
	}
	if first := h.firstWith(file, same); first < h.firstWith(current, same) {
		return first
	}
	return 0
}

// judgedBesides returns the versions from which instances move to target when that is applied.
func (h history) judgedBesides(target *typesv1.Specification) history {
	return slices.DeleteFunc(slices.Clone(h), func(v catalog.SpecView) bool {
		return !lookup.Judges(target) || !lookup.Judges(v.Definition) || !v.Model.Retiring && proto.Equal(v.Definition, target)
	})
}

// endedByItself reports whether the newest version came by a rollout that nobody has ended before its time.
func (h history) endedByItself() bool {
	if len(h) < 2 {
		return false
	}
	after := h[1].Definition.GetRollout().GetFinishAfter()
	return after != nil && h[0].AppliedAt.Sub(h[1].AppliedAt) >= after.AsDuration()
}

// openPlan returns what the open rollout is made of.
func (h history) openPlan() (plan rollout.Plan, err error) {
	plan.Number = h[0].Definition.Rollout.FromVersion
	plan.From, plan.To, err = rollout.Ends(h[0].Definition)
	for _, v := range h[1:] {
		if err != nil || v.Definition.GetRollout() == nil {
			break
		}
		var from, to *typesv1.Specification
		from, to, err = rollout.Ends(v.Definition)
		plan.Between = append(plan.Between, from, to)
	}
	return plan, err
}

// ChangeRollout begins, finishes or aborts a rollout. s is the compiled document of a request that begins one. It moves no instance.
func (n *Service) ChangeRollout(ctx context.Context, req *spexv1.ChangeRolloutRequest, s *typesv1.Specification) (*spexv1.ChangeRolloutResponse, error) {
	if err := n.Refresh(ctx); err != nil {
		return nil, err
	}
	if err := api.CheckFeatures(n.Catalog.Cluster(), s); err != nil {
		return nil, err
	}
	versions := history(n.Catalog.Versions(req.Namespace, req.Spec))
	s, err := api.ChooseModel(versions.newest(), s)
	if err != nil {
		return nil, err
	}
	next, err := n.versionAfter(ctx, req, versions, s)
	if err != nil {
		return nil, err
	}
	before := versions.newest().Definition
	// Who opens a rollout decides about the new retention, so its finish moves all instances.
	prune := req.Prune || before.GetRollout() != nil && req.Action == spexv1.RolloutAction_ROLLOUT_ACTION_FINISH
	if !prune && !proto.Equal(next, before) {
		if id, err := n.findExpired(ctx, versions, fileOf(next)); err != nil {
			return nil, err
		} else if id != "" && req.Action == spexv1.RolloutAction_ROLLOUT_ACTION_ABORT {
			return nil, invalid("the rollout stays open, since the old file would prune instances of %q at once, such as %q, and only a backup brings "+
				"them back: add --yes (in the API: prune) to prune them, or apply the old file with the new retention, and finish", req.Spec, id)
		} else if id != "" {
			return nil, wouldPrune(req.Spec, id)
		}
	}
	m := n.planMove(ctx, versions, next, prune)
	applied, err := alone(ctx, n, func() (*spexv1.ApplySpecificationResponse, error) {
		return n.introduce(ctx, req.Namespace, versions.newest(), next)
	})
	if err != nil {
		return nil, err
	}
	m.to.Version = applied.Version
	now, cancel := withPatience(ctx)
	defer cancel()
	n.moveLazily(now, m) // a sweep makes up for a failure
	return &spexv1.ChangeRolloutResponse{Applied: applied, Suspended: next.GetRollout().GetSuspended(), Where: m.where}, nil
}

// versionAfter returns the definition that is the newest after a request.
func (n *Service) versionAfter(ctx context.Context, req *spexv1.ChangeRolloutRequest, versions history, s *typesv1.Specification) (*typesv1.Specification, error) {
	begins := req.Action == spexv1.RolloutAction_ROLLOUT_ACTION_BEGIN
	switch {
	case len(versions) == 0 && begins:
		return s, nil
	case len(versions) == 0:
		return nil, catalog.NoSpec(req.Namespace, req.Spec, 0)
	case !begins:
		return endOfRollout(versions, req.Action == spexv1.RolloutAction_ROLLOUT_ACTION_ABORT)
	case versions[0].Definition.GetRollout() != nil:
		return correctedBridge(versions, s)
	case !proto.Equal(versions[0].Definition, s):
		return bridge(rollout.Plan{From: versions[0].Definition, To: s, Number: versions[0].Key.Version})
	case len(versions) == 1 || versions[1].Definition.GetRollout() != nil:
		return s, nil
	}
	// The file was applied without its instances. The rollout makes up for it if the version before still has some that need one.
	old := versions[1]
	counts, err := n.countStates(ctx, old.Key)
	if err != nil {
		return nil, err
	}
	exposed := rollout.Exposed(old.Definition, s)
	for _, c := range counts {
		if c.SpecVersion == old.Key.Version && exposed(c.State) {
			return bridge(rollout.Plan{From: old.Definition, To: s, Number: old.Key.Version})
		}
	}
	return s, nil
}

func bridge(plan rollout.Plan) (*typesv1.Specification, error) {
	both, err := plan.Bridge()
	if err != nil {
		return nil, invalid("no rollout leads from version %d of %q to this file, since %v", plan.Number, plan.To.GetName(), err)
	}
	return both, nil
}

// correctedBridge returns the bridge of the open rollout with s as its new version.
func correctedBridge(versions history, s *typesv1.Specification) (*typesv1.Specification, error) {
	plan, err := versions.openPlan()
	switch {
	case err != nil:
		return nil, err
	case proto.Equal(s, plan.To):
		return versions[0].Definition, nil
	case proto.Equal(s, plan.From):
		return nil, rolloutIsOpen(s, "this is its old version")
	}
	plan.Between, plan.To = append(plan.Between, plan.To), s
	return bridge(plan)
}

// endOfRollout returns the version that finishes or aborts a rollout. Without an open one, it returns the newest version, unless
// the caller would then believe that a change is taken back.
func endOfRollout(versions []catalog.SpecView, abort bool) (*typesv1.Specification, error) {
	newest := versions[0].Definition
	if newest.GetRollout() != nil {
		from, to, err := rollout.Ends(newest)
		if abort {
			return from, err
		}
		return to, err
	}
	if !abort {
		return newest, nil
	}
	if len(versions) > 1 {
		from, _, err := rollout.Ends(versions[1].Definition)
		if err != nil || proto.Equal(from, newest) {
			return newest, err
		}
	}
	return nil, invalid("%q has no open rollout: to go back, apply the old file", newest.GetName())
}

func rolloutIsOpen(s *typesv1.Specification, why string) error {
	return invalid("a rollout of %q is open, and %s: first end it with 'spex spec rollout finish', or take it back with 'spex spec rollout abort'", s.GetName(), why)
}

func invalid(format string, args ...any) error {
	return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, format, args...)
}

// FinishIfQuiet finishes the rollout of the version open, which ends by itself, once old code has taken no removed step for long enough.
// Otherwise it returns how long that takes at least. It moves no instance; see Sweep.
func (n *Service) FinishIfQuiet(ctx context.Context, open catalog.SpecView, now time.Time) (wait time.Duration, err error) {
	_, to, err := rollout.Ends(open.Definition)
	if err != nil {
		return 0, err
	}
	after, last := open.Definition.Rollout.FinishAfter.AsDuration(), open.AppliedAt
	if wait := after - now.Sub(last); wait > 0 {
		return wait, nil
	}
	// A source that is behind may still have steps of the old code.
	read := time.Unix(0, min(now.UnixNano(), n.Catalog.Horizon().Of(open.Key)))
	tallies, failed, err := n.Gather(ctx, open.Key, false)
	if err != nil {
		return 0, err
	} else if len(failed) > 0 {
		return 0, unavailable("shard %d did not say whether old code still runs", failed[0].GetShard())
	}
	for _, t := range rollout.OldWay(open.Definition, to) {
		if at := time.Unix(0, tallies[t].GetLastTime()); at.After(last) {
			last = at
		}
	}
	if quiet := last.Add(after); read.Before(quiet) {
		return max(quiet.Sub(now), time.Second), nil
	}
	// The catalog refuses this if another version was applied meanwhile.
	_, err = alone(ctx, n, func() (*spexv1.ApplySpecificationResponse, error) {
		return n.introduce(ctx, open.Key.Namespace, open, to)
	})
	return 0, err
}
