package models

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/verdict/rollout"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// CountStates counts all instances of one specification by version and state.
type CountStates func() ([]*spexv1.StateCount, error)

// ChangeRollout begins, finishes or aborts a rollout. s is the compiled document of a request that begins one. It moves no instance.
func (n *Service) ChangeRollout(ctx context.Context, req *spexv1.ChangeRolloutRequest, s *typesv1.Specification, count CountStates) (*spexv1.ChangeRolloutResponse, error) {
	return alone(ctx, n, func() (*spexv1.ChangeRolloutResponse, error) {
		if err := n.Refresh(ctx); err != nil {
			return nil, err
		}
		if err := api.CheckFeatures(n.Catalog.Cluster(), s); err != nil {
			return nil, err
		}
		versions := n.Catalog.Versions(req.Namespace, req.Spec)
		var before catalog.SpecView
		if len(versions) > 0 {
			before = versions[0]
		}
		next, err := versionAfter(req, versions, s, count)
		if err != nil {
			return nil, err
		}
		applied, err := n.introduce(ctx, req.Namespace, before, next)
		if err != nil {
			return nil, err
		}
		return &spexv1.ChangeRolloutResponse{
			Applied: applied, Suspended: next.GetRollout().GetSuspended(), Where: selectMovable(versions, next, applied.Version),
		}, nil
	})
}

// versionAfter returns the definition that is the newest after a request. versions has the newest first.
func versionAfter(req *spexv1.ChangeRolloutRequest, versions []catalog.SpecView, s *typesv1.Specification, count CountStates) (*typesv1.Specification, error) {
	begins := req.Action == spexv1.RolloutAction_ROLLOUT_ACTION_BEGIN
	switch {
	case len(versions) == 0 && begins:
		return s, nil
	case len(versions) == 0:
		return nil, catalog.NoSpec(req.Namespace, req.Spec, 0)
	case !begins:
		return endOfRollout(versions, req.Action == spexv1.RolloutAction_ROLLOUT_ACTION_ABORT)
	case versions[0].Definition.GetRollout() != nil:
		return correctedBridge(versions[0].Definition, s)
	case !proto.Equal(versions[0].Definition, s):
		return bridge(versions[0].Definition, s, versions[0].Key.Version)
	case len(versions) == 1 || versions[1].Definition.GetRollout() != nil:
		return s, nil
	}
	// A plain apply came first. The rollout makes up for it if the version before still has instances that need one.
	counts, err := count()
	if err != nil {
		return nil, err
	}
	old := versions[1]
	exposed := rollout.Exposed(old.Definition, s)
	for _, c := range counts {
		if c.SpecVersion == old.Key.Version && exposed(c.State) {
			return bridge(old.Definition, s, old.Key.Version)
		}
	}
	return s, nil
}

func bridge(from, to *typesv1.Specification, number uint64) (*typesv1.Specification, error) {
	both, err := rollout.Bridge(from, to, number)
	if err != nil {
		return nil, invalid("no rollout leads from version %d of %q to this file, since %v", number, to.GetName(), err)
	}
	return both, nil
}

// correctedBridge returns the bridge of an open rollout with s as its new version.
func correctedBridge(open, s *typesv1.Specification) (*typesv1.Specification, error) {
	from, to, err := rollout.Ends(open)
	switch {
	case err != nil:
		return nil, err
	case proto.Equal(s, to):
		return open, nil
	case proto.Equal(s, from):
		return nil, rolloutIsOpen(s, "this is its old version")
	}
	if dropped := rollout.Dropped(to, s); dropped != "" {
		return nil, rolloutIsOpen(s, "its new code may take "+dropped+", which this file lacks")
	}
	return bridge(from, s, open.Rollout.FromVersion)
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
	return nil, invalid("%q has no open rollout: to go back, run 'spex spec apply --rollout' with the old file", newest.GetName())
}

// applyDuringRollout answers a plain apply while a bridge is the newest version. Programs apply their file whenever they start, so
// neither file of the rollout may end it.
func (n *Service) applyDuringRollout(open catalog.SpecView, s *typesv1.Specification) (*spexv1.ApplySpecificationResponse, error) {
	from, to, err := rollout.Ends(open.Definition)
	if err != nil {
		return nil, err
	}
	known := proto.Equal(s, from) || proto.Equal(s, to)
	for _, v := range n.Catalog.Versions(open.Key.Namespace, open.Key.Name) {
		if known || v.Definition.GetRollout() == nil {
			break
		}
		_, replaced, err := rollout.Ends(v.Definition) // the new version before a correction
		known = err == nil && proto.Equal(s, replaced)
	}
	if !known {
		return nil, rolloutIsOpen(s, "this file is neither its old nor its new version")
	}
	return &spexv1.ApplySpecificationResponse{
		Name: open.Key.Name, Version: open.Key.Version, PreviousVersion: open.Key.Version, CatalogIndex: n.Catalog.Applied(),
		ModelMode: open.Model.Mode, FirstModel: s.GetFirstModel(), RolloutOpen: true,
	}, nil
}

func rolloutIsOpen(s *typesv1.Specification, why string) error {
	return invalid("a rollout of %q is open, and %s: first end it with 'spex spec rollout finish', or take it back with 'spex spec rollout abort'", s.GetName(), why)
}

func invalid(format string, args ...any) error {
	return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, format, args...)
}

// selectMovable returns the expression for the instances that move to a version with a number: those of all versions to a bridge,
// and else those of bridges. Versions for which the expression has no room keep their instances.
func selectMovable(versions []catalog.SpecView, target *typesv1.Specification, number uint64) string {
	var terms []string
	from := target.GetRollout().GetFromVersion()
	if from != 0 {
		terms = append(terms, fmt.Sprintf("spec_version == %d", from))
	}
	for _, v := range versions {
		if v.Key.Version == number || v.Key.Version == from {
			continue
		}
		if from == 0 && v.Definition.GetRollout() == nil {
			break // the versions before the last rollout
		}
		except, ok := rollout.Movable(v.Definition, target)
		term := fmt.Sprintf("spec_version == %d", v.Key.Version)
		if from == 0 { // the missing step may have gone the other way
			term += " && !state_unknown"
		}
		for _, state := range except {
			term += " && state != " + strconv.Quote(state)
		}
		if longer := append(terms, term); ok && len(strings.Join(longer, " || ")) <= query.MaxBytes {
			terms = longer
		}
	}
	return strings.Join(terms, " || ")
}
