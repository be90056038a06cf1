package cluster

import (
	"context"
	"slices"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/callctx"
	"github.com/spexio/spex/internal/changesum"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MigrateInstances goes through the shards in order, and moves running instances to the newest version of their specification. It
// returns when it has finished all shards, or has done enough for one call.
func (n *Node) MigrateInstances(ctx context.Context, req *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error) {
	to, err := n.migrationTarget(ctx, req)
	if err != nil {
		return nil, err
	}
	if req.GetPageToken() == "" {
		if _, err := n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_BeginMigration{BeginMigration: to.Proto()}}); err != nil {
			return nil, err
		}
	}
	resp := &spexv1.MigrateInstancesResponse{SpecVersion: to.Version}
	request := func(after string) *peerv1.ForwardRequest {
		page := &spexv1.MigrateInstancesRequest{Namespace: to.Namespace, Spec: to.Name, SpecVersion: to.Version, PageToken: after}
		return &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_Migrate{Migrate: page}}
	}
	resp.NextPageToken, resp.Failures, err = n.walkShards(ctx, req.GetPageToken(), request, func(got *peerv1.ForwardResponse) (string, bool) {
		if page := got.GetMigrate(); page != nil {
			changesum.Migration(resp, page)
		}
		return got.GetMigrate().GetNextPageToken(), false
	})
	if err != nil {
		return nil, err
	}
	n.audit(ctx, "a caller migrated instances", "namespace", to.Namespace, "spec", to.Name, "version", to.Version, "moved", resp.Moved)
	return resp, nil
}

// migrationTarget returns the newest version by a linearizable read, if instances can move there.
func (n *Node) migrationTarget(ctx context.Context, req *spexv1.MigrateInstancesRequest) (fsm.SpecKey, error) {
	if err := n.catalog.needLevel(ctx, fsm.LevelRules, "a migration"); err != nil {
		return fsm.SpecKey{}, err
	}
	v, ok := n.catalog.machine.Spec(req.GetNamespace(), req.GetSpec(), 0)
	switch want := req.GetSpecVersion(); {
	case !ok:
		return v.Key, fsm.NoSpec(req.GetNamespace(), req.GetSpec(), 0)
	case want != 0 && want != v.Key.Version:
		return v.Key, fsm.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the newest version of %q is %d, not %d: begin the migration again", v.Key.Name, v.Key.Version, want)
	case v.Model.Mode == typesv1.ModelMode_MODEL_MODE_ABSENT:
		return v.Key, fsm.Errorf(typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND, "version %d of %q has no implementation model: import one before the migration", v.Key.Version, v.Key.Name)
	}
	return v.Key, nil
}

// walkShards requests one page of a shard after the other, from a page token on, until add has enough or time gets short. It leaves a
// shard at its first failure, and returns the next token. A response is empty if splits have moved all that was asked for.
func (n *Node) walkShards(ctx context.Context, token string, request func(after string) *peerv1.ForwardRequest,
	add func(*peerv1.ForwardResponse) (next string, enough bool)) (string, []*spexv1.ShardFailure, error) {
	walk, err := n.beginWalk(ctx, token)
	if err != nil {
		return "", nil, err
	}
	paced, cancel := context.WithTimeout(ctx, min(n.cfg.RouteBudget, callctx.Share(ctx, 1, listShare, n.cfg.RouteBudget)))
	defer cancel()
	for {
		id := walk.shard()
		call, cancel := answerContext(ctx)
		got, err := walk.ask(call, false, request(walk.after()))
		cancel()
		if err != nil {
			return walk.token(), []*spexv1.ShardFailure{{Shard: id, Error: api.ErrorDetail(err)}}, nil
		}
		next, enough := add(got)
		if walk.advance(next); walk.done() || enough || paced.Err() != nil {
			return walk.token(), nil, nil
		}
	}
}

// serveMigrate moves a page of the instances of this shard, with one log entry. The token is the last identifier of the page before.
// The response names the splits before that entry, and no later one: the child would count the instances of the page again.
func (r *replica) serveMigrate(ctx context.Context, principal string, req *spexv1.MigrateInstancesRequest) (*peerv1.ForwardResponse, error) {
	to := fsm.SpecKey{Namespace: req.GetNamespace(), Name: req.GetSpec(), Version: req.GetSpecVersion()}
	if _, err := r.prepareRead(ctx, spexv1.Consistency_CONSISTENCY_LINEARIZABLE, 0); err != nil {
		return nil, err
	}
	if err := r.installSpec(ctx, to); err != nil {
		return nil, err
	}
	if _, err := r.catchUp(ctx, to); err != nil {
		return nil, err
	}
	plan, cmd, next, err := r.machine.PlanMigration(to, r.node.catalog.machine.FirstVersion(to), req.GetPageToken())
	if err != nil {
		return nil, err
	}
	var done []fsm.Move
	if cmd != nil {
		// If the version is still the newest, the plan has no instance of a newer one.
		if _, err := r.node.migrationTarget(ctx, req); err != nil {
			return nil, err
		}
		cmd.Principal = principal
	}
	splits := r.machine.Splits()
	for cmd != nil && len(done) == 0 { // another migration may have used up the entry
		applied, err := r.write(ctx, cmd)
		if err != nil {
			return nil, err
		}
		done, splits = applied.value.([]fsm.Move), splitsBefore(r.machine.Splits(), applied.index)
	}
	return &peerv1.ForwardResponse{Splits: splits, Response: &peerv1.ForwardResponse_Migrate{Migrate: migratedPage(to, plan, done, next, splits)}}, nil
}

// splitsBefore returns the splits that had taken effect when the entry with an index was applied.
func splitsBefore(splits []*statev1.Split, index uint64) []*statev1.Split {
	return slices.DeleteFunc(slices.Clone(splits), func(s *statev1.Split) bool { return s.GetIndex() >= index })
}

// migratedPage counts the instances of a plan, up to the first that the shard had no time for. It leaves out those that one of the
// splits has taken away since the plan: their new shard counts them.
func migratedPage(to fsm.SpecKey, plan, done []fsm.Move, next string, splits []*statev1.Split) *spexv1.MigrateInstancesResponse {
	resp := &spexv1.MigrateInstancesResponse{NextPageToken: next}
	for i, m := range plan {
		if m.Stays == "" && m.From != to.Version {
			if len(done) == 0 {
				resp.NextPageToken = plan[i-1].ID
				break
			}
			m, done = done[0], done[1:]
		}
		switch key := (fsm.Key{Namespace: to.Namespace, ID: m.ID}); {
		case slices.ContainsFunc(splits, func(s *statev1.Split) bool { return fsm.ChildSlots(s).Owns(key) }):
		case m.Stays != "":
			changesum.Stayed(resp, &spexv1.StayedInstances{Reason: m.Stays, State: m.State, Instances: 1, Examples: []string{m.ID}})
		case m.From == to.Version:
			resp.Current++
		default:
			resp.Moved++
			resp.Unchecked += oneIf(m.Unchecked)
			resp.Overdue += oneIf(m.Overdue)
		}
	}
	return resp
}

func oneIf(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}
