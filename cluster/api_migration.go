package cluster

import (
	"context"
	"slices"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/migration"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/protocol"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MigrateInstances goes through the shards in order, and moves instances to the newest version of their specification. It
// returns when it has finished all shards, or has done enough for one call.
func (n *Node) MigrateInstances(ctx context.Context, req *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error) {
	to, err := n.catalog.migrationTarget(ctx, req)
	if err != nil {
		return nil, err
	}
	if err := n.checkWhere(req.GetWhere()); err != nil {
		return nil, err
	}
	if req.GetPageToken() == "" {
		if _, err := n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_BeginMigration{BeginMigration: to.Proto()}}); err != nil {
			return nil, err
		}
	}
	resp := &spexv1.MigrateInstancesResponse{SpecVersion: to.Version}
	request := func(after string) *peerv1.ForwardRequest {
		page := &spexv1.MigrateInstancesRequest{Namespace: to.Namespace, Spec: to.Name, SpecVersion: to.Version, PageToken: after, Where: req.GetWhere()}
		page.SupersededVersions = req.GetSupersededVersions()
		return &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_Migrate{Migrate: page}}
	}
	resp.NextPageToken, resp.Failures, err = n.walkShards(ctx, req.GetPageToken(), request, func(got *peerv1.ForwardResponse) (string, bool) {
		if page := got.GetMigrate(); page != nil {
			protocol.AddMigration(resp, page)
		}
		return got.GetMigrate().GetNextPageToken(), false
	})
	if err != nil {
		return nil, err
	}
	n.audit(ctx, "a caller migrated instances", "namespace", to.Namespace, "spec", to.Name, "version", to.Version, "moved", resp.Moved)
	return resp, nil
}

// ChangeRollout begins, finishes or aborts a rollout. s is the compiled document of a request that begins one.
func (n *Node) ChangeRollout(ctx context.Context, req *spexv1.ChangeRolloutRequest, s *typesv1.Specification) (*spexv1.ChangeRolloutResponse, error) {
	return n.service().ChangeRollout(ctx, req, s)
}

// migrationTarget returns the newest version by a linearizable read, if instances can move there.
func (c *catalogReplica) migrationTarget(ctx context.Context, req *spexv1.MigrateInstancesRequest) (machine.SpecKey, error) {
	if err := c.refresh(ctx); err != nil {
		return machine.SpecKey{}, err
	}
	return migration.Target(c.machine, req)
}

// walkShards requests one page of a shard after the other, from a page token on, until add has enough or time gets short. It leaves a
// shard at its first failure, and returns the next token. A response is empty if splits have moved all that was asked for.
func (n *Node) walkShards(ctx context.Context, token string, request func(after string) *peerv1.ForwardRequest,
	add func(*peerv1.ForwardResponse) (next string, enough bool)) (string, []*spexv1.ShardFailure, error) {
	walk, err := n.router.BeginWalk(ctx, token)
	if err != nil {
		return "", nil, err
	}
	paced, cancel := context.WithTimeout(ctx, min(n.cfg.RouteBudget, callctx.Share(ctx, 1, listShare, n.cfg.RouteBudget)))
	defer cancel()
	for {
		id := walk.Shard()
		call, cancel := answerContext(ctx)
		got, err := walk.Ask(call, false, request(walk.After()))
		cancel()
		if err != nil {
			return walk.Token(), []*spexv1.ShardFailure{{Shard: id, Error: api.ErrorDetail(err)}}, nil
		}
		next, enough := add(got)
		if walk.Advance(next); walk.Done() || enough || paced.Err() != nil {
			return walk.Token(), nil, nil
		}
	}
}

// serveMigrate moves a page of the instances of this shard, with one log entry. The token is the last identifier of the page before.
// The response names the splits before that entry, and no later one: the child would count the instances of the page again.
func (r *replica) serveMigrate(ctx context.Context, principal string, req *spexv1.MigrateInstancesRequest) (*peerv1.ForwardResponse, error) {
	to := machine.SpecKey{Namespace: req.GetNamespace(), Name: req.GetSpec(), Version: req.GetSpecVersion()}
	if _, err := r.prepareRead(ctx, spexv1.Consistency_CONSISTENCY_LINEARIZABLE, 0); err != nil {
		return nil, err
	}
	if err := r.installSpec(ctx, to); err != nil {
		return nil, err
	}
	if _, err := r.catchUp(ctx, to); err != nil {
		return nil, err
	}
	planner := migration.Planner{Catalog: r.node.catalog.machine, Shard: r.machine, Queries: r.node.queries, Now: r.node.clock.Now()}
	planner.Superseded = req.GetSupersededVersions()
	page, err := planner.Plan(to, req.GetWhere(), req.GetPageToken())
	if err != nil {
		return nil, err
	}
	var done []fsm.Move
	cmd := page.Command
	if cmd != nil {
		// If the version is still the newest, the plan has no instance of a newer one.
		if _, err := r.node.catalog.migrationTarget(ctx, req); err != nil {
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
		if len(cmd.GetMigrateInstances().GetInstances()) == 0 {
			break
		}
	}
	return &peerv1.ForwardResponse{Splits: splits, Response: &peerv1.ForwardResponse_Migrate{Migrate: page.Count(done, splits)}}, nil
}

// splitsBefore returns the splits that had taken effect when the entry with an index was applied.
func splitsBefore(splits []*statev1.Split, index uint64) []*statev1.Split {
	return slices.DeleteFunc(slices.Clone(splits), func(s *statev1.Split) bool { return s.GetIndex() >= index })
}
